/* What the operating system says to one node or machine, bent on purpose; a preloaded library.
 *
 * A control file of 40 bytes, named by CHAOS_CONTROL or INSTALLED_CONTROL, is mapped into every process:
 *   int64  nanoseconds added to the wall clock (CLOCK_REALTIME and what is made of it)
 *   int64  1: fsync and fdatasync do not return while it is so, a disk that hangs; 2: they fail, a broken one
 *   int64, int64  the shortest and the longest time that they take besides, in nanoseconds
 *   int64  if not 0: file times from this second on follow the wall clock. Earlier ones stay, or Python would
 *          compile every installed module again. With a clock that is behind, each time reads as it was set.
 * CLOCK_MONOTONIC and CLOCK_BOOTTIME are never touched: no real machine steps those.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

#define SECOND_NS 1000000000LL
#define LOOK_NS 20000000L

struct control { volatile int64_t wall_offset_ns, disk, sync_min_ns, sync_max_ns, files_since_s; };

static struct control none;
static struct control *control = &none;
static int (*real_clock_gettime)(clockid_t, struct timespec *);
static int (*real_fsync)(int);
static int (*real_fdatasync)(int);

__attribute__((constructor)) static void begin(void)
{
#ifdef INSTALLED_CONTROL
    const char *path = INSTALLED_CONTROL;
#else
    const char *path = getenv("CHAOS_CONTROL");
    srand48(getpid());
#endif
    real_clock_gettime = (int (*)(clockid_t, struct timespec *))dlsym(RTLD_NEXT, "clock_gettime");
    real_fsync = (int (*)(int))dlsym(RTLD_NEXT, "fsync");
    real_fdatasync = (int (*)(int))dlsym(RTLD_NEXT, "fdatasync");
    if (path == NULL)
        return;
    int file = open(path, O_RDONLY | O_CLOEXEC);
    if (file < 0)
        return;
    void *mapped = mmap(NULL, sizeof none, PROT_READ, MAP_SHARED, file, 0);
    close(file);
    if (mapped != MAP_FAILED)
        control = mapped;
}

static struct timespec shifted(struct timespec time, int64_t by_ns)
{
    int64_t ns = time.tv_nsec + by_ns % SECOND_NS + SECOND_NS;
    return (struct timespec){time.tv_sec + by_ns / SECOND_NS + ns / SECOND_NS - 1, ns % SECOND_NS};
}

int clock_gettime(clockid_t clock, struct timespec *now)
{
    if (real_clock_gettime == NULL)
        begin();
    int failed = real_clock_gettime(clock, now);
    if (failed == 0 && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE))
        *now = shifted(*now, control->wall_offset_ns);
    return failed;
}

int gettimeofday(struct timeval *restrict now, void *restrict zone)
{
    struct timespec told;
    (void)zone;
    int failed = clock_gettime(CLOCK_REALTIME, &told);
    now->tv_sec = told.tv_sec;
    now->tv_usec = told.tv_nsec / 1000;
    return failed;
}

time_t time(time_t *now)
{
    struct timespec told;
    clock_gettime(CLOCK_REALTIME, &told);
    if (now != NULL)
        *now = told.tv_sec;
    return told.tv_sec;
}

#ifndef INSTALLED_CONTROL

static int disk_fails(void)
{
    const struct timespec look = {0, LOOK_NS};
    int64_t ns = control->sync_min_ns + drand48() * (control->sync_max_ns - control->sync_min_ns);
    if (ns > 0)
        nanosleep(&(struct timespec){ns / SECOND_NS, ns % SECOND_NS}, NULL);
    while (control->disk == 1)
        nanosleep(&look, NULL);
    if (control->disk != 2)
        return 0;
    errno = EIO;
    return 1;
}

int fsync(int file)
{
    return disk_fails() ? -1 : real_fsync(file);
}

int fdatasync(int file)
{
    return disk_fails() ? -1 : real_fdatasync(file);
}

#elif defined(SYS_newfstatat)

/* The kernel ends a wait by its own wall clock. */

int sem_timedwait(sem_t *semaphore, const struct timespec *until)
{
    struct timespec real = shifted(*until, -control->wall_offset_ns);
    return sem_clockwait(semaphore, CLOCK_REALTIME, &real);
}

int pthread_cond_timedwait(pthread_cond_t *condition, pthread_mutex_t *mutex, const struct timespec *until)
{
    /* A condition does not tell its clock, but no machine has been up for thirty years. */
    if (until->tv_sec < 1000000000)
        return pthread_cond_clockwait(condition, mutex, CLOCK_MONOTONIC, until);
    struct timespec real = shifted(*until, -control->wall_offset_ns);
    return pthread_cond_clockwait(condition, mutex, CLOCK_REALTIME, &real);
}

/* The kernel dates files by its own wall clock too. */

static struct timespec file_time(struct timespec time, int direction)
{
    int is_special = time.tv_nsec == UTIME_NOW || time.tv_nsec == UTIME_OMIT;
    if (is_special || control->files_since_s == 0 || time.tv_sec < control->files_since_s)
        return time;
    return shifted(time, direction * control->wall_offset_ns);
}

static int told(long failed, struct stat *status)
{
    if (failed == 0) {
        status->st_atim = file_time(status->st_atim, 1);
        status->st_mtim = file_time(status->st_mtim, 1);
        status->st_ctim = file_time(status->st_ctim, 1);
    }
    return failed;
}

int fstatat(int folder, const char *path, struct stat *status, int flags)
{
    return told(syscall(SYS_newfstatat, folder, path, status, flags), status);
}

int fstat(int file, struct stat *status) { return told(syscall(SYS_fstat, file, status), status); }
int stat(const char *path, struct stat *status) { return fstatat(AT_FDCWD, path, status, 0); }
int lstat(const char *path, struct stat *status) { return fstatat(AT_FDCWD, path, status, AT_SYMLINK_NOFOLLOW); }

/* Programs that were built for a C library before 2.33, such as conda's Pythons, call these. */
int __fxstat(int version, int file, struct stat *status) { return fstat(file, status); }
int __xstat(int version, const char *path, struct stat *status) { return stat(path, status); }
int __lxstat(int version, const char *path, struct stat *status) { return lstat(path, status); }
int __fxstatat(int version, int folder, const char *path, struct stat *status, int flags)
{
    return fstatat(folder, path, status, flags);
}

#define ALSO_64(name) __asm__(".globl " #name "64; .set " #name "64, " #name);
ALSO_64(stat) ALSO_64(lstat) ALSO_64(fstat) ALSO_64(fstatat)
ALSO_64(__xstat) ALSO_64(__lxstat) ALSO_64(__fxstat) ALSO_64(__fxstatat)

int statx(int folder, const char *path, int flags, unsigned mask, struct statx *status)
{
    if (syscall(SYS_statx, folder, path, flags, mask, status) != 0)
        return -1;
    struct statx_timestamp *stamps[] = {&status->stx_atime, &status->stx_mtime, &status->stx_ctime};
    for (int at = 0; at < 3; at++) {
        struct timespec time = file_time((struct timespec){stamps[at]->tv_sec, stamps[at]->tv_nsec}, 1);
        stamps[at]->tv_sec = time.tv_sec;
        stamps[at]->tv_nsec = time.tv_nsec;
    }
    return 0;
}

static int set_times(int folder, const char *path, const struct timespec times[2], int flags)
{
    if (times == NULL)
        return syscall(SYS_utimensat, folder, path, NULL, flags);
    struct timespec real[2] = {file_time(times[0], -1), file_time(times[1], -1)};
    return syscall(SYS_utimensat, folder, path, real, flags);
}

int futimens(int file, const struct timespec times[2]) { return set_times(file, NULL, times, 0); }

int utimensat(int folder, const char *path, const struct timespec times[2], int flags)
{
    return set_times(folder, path, times, flags);
}

#endif
