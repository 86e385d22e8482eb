/* zygote ROOT UID FOLDER PROGRAM ARGUMENT...: start a program as an app, in a root of its own. */
#define _GNU_SOURCE
#include <errno.h>
#include <grp.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#define RETURN(action) BPF_STMT(BPF_RET | BPF_K, action)
#define ON(number, action) BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, number, 0, 1), RETURN(action)
#define TRAP(name) ON(SYS_##name, SECCOMP_RET_TRAP)
#define FAIL(number, error) ON(number, SECCOMP_RET_ERRNO | error)
#define FIRST_OF_LINUX_5 424

static struct sock_filter rules[] = {
    BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
    /* bionic, libc/SECCOMP_BLOCKLIST_APP.TXT */
    TRAP(setgid), TRAP(setuid), TRAP(setregid), TRAP(setreuid), TRAP(setresgid), TRAP(setfsgid), TRAP(setfsuid),
    TRAP(setgroups), TRAP(adjtimex), TRAP(clock_adjtime), TRAP(clock_settime), TRAP(settimeofday), TRAP(acct),
    TRAP(syslog), TRAP(chroot), TRAP(init_module), TRAP(delete_module), TRAP(mount), TRAP(umount2), TRAP(swapon),
    TRAP(swapoff), TRAP(setdomainname), TRAP(sethostname), TRAP(reboot),
    /* glibc tries these on its own, and does without: rseq, clone3, close_range, faccessat2 and fchmodat2. */
    FAIL(SYS_rseq, ENOSYS), FAIL(435, ENOSYS), FAIL(436, ENOSYS), FAIL(439, ENOSYS), FAIL(452, ENOSYS),
    /* bionic, libc/SECCOMP_ALLOWLIST_COMMON.TXT: an app may use only listed calls, and older Androids list none
       of the newer ones. Calls that glibc needs in place of bionic's have to pass here. */
    BPF_JUMP(BPF_JMP | BPF_JGE | BPF_K, FIRST_OF_LINUX_5, 0, 1), RETURN(SECCOMP_RET_TRAP),
    TRAP(bpf), TRAP(kcmp), TRAP(keyctl), TRAP(add_key), TRAP(mq_open), TRAP(name_to_handle_at),
    RETURN(SECCOMP_RET_ALLOW),
};

int main(int count, char **words) {
    if (count < 5) return 2;
    struct sock_fprog filter = {sizeof rules / sizeof *rules, rules};
    uid_t id = atoi(words[2]);
    if (chroot(words[1]) || chdir(words[3]) || setgroups(0, NULL) || setresgid(id, id, id) ||
        prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &filter) || setresuid(id, id, id))
        perror("zygote");
    else
        execv(words[4], words + 4), perror(words[4]);
    return 126;
}
