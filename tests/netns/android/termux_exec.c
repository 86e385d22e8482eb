/* The exec functions that Termux preloads into every program.
 *
 * Follows ExecIntercept.c in termux/termux-exec-package: paths in /bin and /usr/bin lead to the prefix, a
 * program is tested and its header read before any execve, and a script's interpreter is started in its place.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#define COUNT(words) ({ int count = 0; while ((words)[count]) count++; count; })

static int begins(const char *text, const char *start) { return !strncmp(text, start, strlen(start)); }

static void resolve(const char *given, char *path) {
    char folder[PATH_MAX];
    if (begins(given, "/bin/") || begins(given, "/usr/bin/"))
        snprintf(path, PATH_MAX, "%s%s", PREFIX, strstr(given, "/bin/"));
    else if (given[0] != '/' && getcwd(folder, sizeof folder))
        snprintf(path, PATH_MAX, "%s/%s", folder, given + 2 * begins(given, "./"));
    else
        snprintf(path, PATH_MAX, "%s", given);
}

int execve(const char *given, char *const words[], char *const variables[]) {
    char path[PATH_MAX], header[340] = "";
    resolve(given, path);
    if (access(path, X_OK)) return -1;
    if (begins(path, "/system/")) return syscall(SYS_execve, path, words, variables);

    int file = open(path, O_RDONLY);
    if (file < 0) return -1;
    ssize_t size = read(file, header, sizeof header - 1);
    close(file);
    if (size < 0) return errno = EACCES, -1;
    if (begins(header, "\177ELF")) return syscall(SYS_execve, path, words, variables);
    if (!begins(header, "#!") || !strchr(header, '\n')) return errno = ENOEXEC, -1;

    *strchr(header, '\n') = 0;
    char *option = header + 2 + strspn(header + 2, " "), *interpreter = strsep(&option, " ");
    char *all[COUNT(words) + 4], **next = all;
    *next++ = interpreter;
    if (option && *(option += strspn(option, " "))) *next++ = option;
    *next++ = (char *)given;
    for (int at = 1; words[0] && words[at]; at++) *next++ = words[at];
    *next = NULL;
    resolve(interpreter, path);
    return syscall(SYS_execve, path, all, variables);
}

/* As execve, but a shell reads a script that names no interpreter. */
static int start(const char *path, char *const words[], char *const variables[]) {
    execve(path, words, variables);
    if (errno != ENOEXEC) return -1;
    char *all[COUNT(words) + 3], **next = all;
    *next++ = "sh";
    *next++ = (char *)path;
    for (int at = 1; words[0] && words[at]; at++) *next++ = words[at];
    *next = NULL;
    return execve("/bin/sh", all, variables);
}

int execvpe(const char *name, char *const words[], char *const variables[]) {
    if (strchr(name, '/')) return start(name, words, variables);
    char *rest = strdupa(getenv("PATH") ?: PREFIX "/bin"), *folder, path[PATH_MAX];
    int error = ENOENT;
    while ((folder = strsep(&rest, ":"))) {
        snprintf(path, sizeof path, "%s/%s", *folder ? folder : ".", name);
        start(path, words, variables);
        if (errno != ENOENT && errno != ENOTDIR) error = errno;
    }
    return errno = error, -1;
}

int execv(const char *path, char *const words[]) { return execve(path, words, environ); }
int execvp(const char *name, char *const words[]) { return execvpe(name, words, environ); }

#define WITH_LIST(name, with_array)                                                  \
    int name(const char *path, const char *first, ...) {                             \
        char *words[256] = {(char *)first};                                          \
        va_list list;                                                                \
        va_start(list, first);                                                       \
        for (int at = 0; at < 254 && words[at]; at++) words[at + 1] = va_arg(list, char *); \
        va_end(list);                                                                \
        return with_array(path, words);                                              \
    }
WITH_LIST(execl, execv)
WITH_LIST(execlp, execvp)
