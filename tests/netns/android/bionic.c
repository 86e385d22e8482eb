/* What Android's loader and C library, and Termux's additions to them, do differently from glibc. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <semaphore.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

/* bionic, linker/linker_config.cpp: each folder of the configuration is tested, and resolved if it can be read. */
__attribute__((constructor)) static void load(void) {
    char text[4096] = "", link[32], resolved[PATH_MAX], *rest = text, *line;
    int error = errno, file = open("/linkerconfig/ld.config.txt", O_RDONLY | O_CLOEXEC);
    if (file >= 0 && read(file, text, sizeof text - 1) >= 0) close(file);
    while ((line = strsep(&rest, "\n")) && (line = strchr(line, '/'))) {
        if (access(line, R_OK) || (file = open(line, O_PATH | O_CLOEXEC)) < 0) continue;
        snprintf(link, sizeof link, "/proc/self/fd/%d", file);
        if (readlink(link, resolved, sizeof resolved) > 0) stat(line, &(struct stat){0});
        close(file);
    }
    errno = error;
}

/* CPython, Lib/platform.py: `android_ver` asks for these, in the library that is called libc.so. */
int __system_property_get(const char *name, char *value) {
    const char *known[] = {PROPERTIES};
    for (unsigned at = 0; at < sizeof known / sizeof *known; at += 2)
        if (!strcmp(name, known[at])) return strlen(strcpy(value, known[at + 1]));
    return *value = 0;
}

/* sepolicy, private/app_neverallows.te: an app may not bind a netlink socket. */
int bind(int socket, __CONST_SOCKADDR_ARG address, socklen_t size) {
    if (address.__sockaddr__->sa_family == AF_NETLINK) return errno = EACCES, -1;
    return syscall(SYS_bind, socket, address.__sockaddr__, size);
}

/* The same file forbids hard links. A tracer sees the call, as under SELinux; here unknown flags make it fail. */
int linkat(int from, const char *source, int to, const char *target, int flags) {
    syscall(SYS_linkat, from, source, to, target, 1);
    return errno = EACCES, -1;
}
int link(const char *source, const char *target) { return linkat(AT_FDCWD, source, AT_FDCWD, target, 0); }

#define PLACE(kind)      \
    char path[PATH_MAX]; \
    snprintf(path, sizeof path, PREFIX "/tmp/" kind ".%s", name + strspn(name, "/"))
#define FLAGS (O_NOFOLLOW | O_CLOEXEC | O_NONBLOCK)

/* termux-packages, packages/libandroid-posix-semaphore/semaphore.c */
sem_t *sem_open(const char *name, int flags, ...) {
    PLACE("sem");
    int file;
    if (flags & O_CREAT && (flags & O_EXCL || access(path, F_OK))) {
        va_list list;
        sem_t made;
        va_start(list, flags);
        mode_t mode = va_arg(list, mode_t) & 0666;
        sem_init(&made, 1, va_arg(list, unsigned));
        va_end(list);
        file = open(path, O_RDWR | O_CREAT | O_EXCL | FLAGS, mode);
        if (file >= 0 && write(file, &made, sizeof made) != sizeof made) return close(file), SEM_FAILED;
    } else {
        file = open(path, O_RDWR | FLAGS);
    }
    if (file < 0) return SEM_FAILED;
    sem_t *mapped = mmap(NULL, sizeof *mapped, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    close(file);
    return mapped == MAP_FAILED ? SEM_FAILED : mapped;
}
int sem_close(sem_t *semaphore) { return munmap(semaphore, sizeof *semaphore); }
int sem_unlink(const char *name) { PLACE("sem"); return unlink(path); }

/* termux-packages, packages/python/0005-impl-multiprocessing.patch */
int shm_open(const char *name, int flags, mode_t mode) { PLACE("shm"); return open(path, flags | FLAGS, mode); }
int shm_unlink(const char *name) { PLACE("shm"); return unlink(path); }
