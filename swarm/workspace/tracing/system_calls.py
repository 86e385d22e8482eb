"""The system calls that pass the filter unseen: they name no path, and change nothing outside the work.

Each has its numbers on x86_64, x86, arm, and both aarch64 and riscv64. The calls that the tracer follows are
in `swarm.workspace.opens`, and all others are reported. Source: Linux's `arch/*/syscall*.tbl`.
"""

from __future__ import annotations

import functools
import re
from typing import Final

COLUMNS: Final = {0xC000003E: 0, 0x40000003: 1, 0x40000028: 2, 0xC00000B7: 3, 0xC00000F3: 3}
"""Which of the numbers a machine has, by its AUDIT_ARCH."""

_HARMLESS: Final = """
# Descriptors that are open already
read=0,3,3,63 write=1,4,4,64 readv=19,145,145,65 writev=20,146,146,66 pread64=17,180,180,67
pwrite64=18,181,181,68 preadv=295,333,361,69 pwritev=296,334,362,70 preadv2=327,378,392,286
pwritev2=328,379,393,287 lseek=8,19,19,62 _llseek=,140,140, close=3,6,6,57 close_range=436,436,436,436
dup=32,41,41,23 dup2=33,63,63, dup3=292,330,358,24 pipe=22,42,42, pipe2=293,331,359,59 fcntl=72,55,55,25
ioctl=16,54,54,29 fstat=5,108,108,80 fstat64=,197,197, fstatfs=138,100,100,44 fstatfs64=,269,267,
fchdir=81,133,133,50 fchmod=91,94,94,52 fchown=93,95,95,55 fchown32=,207,207, fgetxattr=193,231,231,10
flistxattr=196,234,234,13 fsetxattr=190,228,228,7 fremovexattr=199,237,237,16 ftruncate=77,93,93,46
ftruncate64=,194,194, fallocate=285,324,352,47 fsync=74,118,118,82 fdatasync=75,148,148,83 sync=162,36,36,81
syncfs=306,344,373,267 sync_file_range=277,314,,84 arm_sync_file_range=,,341, fadvise64=221,250,,223
fadvise64_64=,272,, arm_fadvise64_64=,,270, readahead=187,225,225,213 cachestat=451,451,451,451
sendfile=40,187,187,71 sendfile64=,239,239, splice=275,313,340,76 tee=276,315,342,77 vmsplice=278,316,343,75
copy_file_range=326,377,391,285 io_setup=206,245,243,0 io_destroy=207,246,244,1 io_submit=209,248,246,2
io_cancel=210,249,247,3 io_getevents=208,247,245,4 io_pgetevents=333,385,399,292

# Sockets, which the tracer sees made, bound and connected
socketpair=53,360,288,199 listen=50,363,284,201 accept=43,,285,202 accept4=288,364,366,242
shutdown=48,373,293,210 getsockname=51,367,286,204 getpeername=52,368,287,205 getsockopt=55,365,295,209
setsockopt=54,366,294,208 send=,,289, sendto=44,369,290,206 sendmsg=46,370,296,211 sendmmsg=307,345,374,269
recv=,,291, recvfrom=45,371,292,207 recvmsg=47,372,297,212 recvmmsg=299,337,365,243
recvmmsg_time64=,417,417,

# Waiting
poll=7,168,168, ppoll=271,309,336,73 ppoll_time64=,414,414, select=23,82,, _newselect=,142,142,
pselect6=270,308,335,72 pselect6_time64=,413,413, epoll_create=213,254,250, epoll_create1=291,329,357,20
epoll_ctl=233,255,251,21 epoll_wait=232,256,252, epoll_pwait=281,319,346,22 epoll_pwait2=441,441,441,441
eventfd=284,323,351, eventfd2=290,328,356,19 inotify_init=253,291,316, inotify_init1=294,332,360,26
inotify_rm_watch=255,293,318,28 futex=202,240,240,98 futex_time64=,422,422, futex_waitv=449,449,449,449
futex_wake=454,454,454,454 futex_wait=455,455,455,455 futex_requeue=456,456,456,456 pause=34,29,29,
nanosleep=35,162,162,101 clock_nanosleep=230,267,265,115 clock_nanosleep_time64=,407,407,
restart_syscall=219,0,0,128

# Memory, and System V objects that the tracer has seen opened
brk=12,45,45,214 mmap=9,90,,222 mmap2=,192,192, munmap=11,91,91,215 mremap=25,163,163,216
mprotect=10,125,125,226 madvise=28,219,220,233 msync=26,144,144,227 mincore=27,218,219,232
mlock=149,150,150,228 mlock2=325,376,390,284 munlock=150,151,151,229 mlockall=151,152,152,230
munlockall=152,153,153,231 mseal=462,462,462,462 membarrier=324,375,389,283 memfd_create=319,356,385,279
mbind=237,274,319,235 get_mempolicy=239,275,320,236 set_mempolicy=238,276,321,237 move_pages=279,317,344,239
pkey_alloc=330,381,395,289 pkey_free=331,382,396,290 pkey_mprotect=329,380,394,288
map_shadow_stack=453,453,453,453 cacheflush=,,983042, riscv_flush_icache=,,,259 shmat=30,397,305,196
shmdt=67,398,306,197 shmctl=31,396,308,195 semop=65,,298,193 semtimedop=220,,312,192
semtimedop_time64=,420,420, semctl=66,394,300,191

# The work's own processes and threads
fork=57,2,2, vfork=58,190,190, clone3=435,435,435,435 exit=60,1,1,93 exit_group=231,252,248,94
wait4=61,114,114,260 waitid=247,284,280,95 waitpid=,7,, set_tid_address=218,258,256,96
set_robust_list=273,311,338,99 get_robust_list=274,312,339,100 rseq=334,386,398,293 arch_prctl=158,384,,
set_thread_area=205,243,, get_thread_area=211,244,, set_tls=,,983045, get_tls=,,983046,
prctl=157,172,172,167 personality=135,136,136,92 umask=95,60,60,166 setsid=112,66,66,157
setpgid=109,57,57,154 setrlimit=160,75,75,164 prlimit64=302,340,369,261 nice=,34,34,
setpriority=141,97,97,140 ioprio_set=251,289,314,30 sched_yield=24,158,158,124
sched_setaffinity=203,241,241,122 sched_setparam=142,154,154,118 sched_setscheduler=144,156,156,119
sched_setattr=314,351,380,274

# Giving up rights
seccomp=317,354,383,277 landlock_create_ruleset=444,444,444,444 landlock_add_rule=445,445,445,445
landlock_restrict_self=446,446,446,446 capset=126,185,185,91 setuid=105,23,23,146 setuid32=,213,213,
setgid=106,46,46,144 setgid32=,214,214, setreuid=113,70,70,145 setreuid32=,203,203, setregid=114,71,71,143
setregid32=,204,204, setresuid=117,164,164,147 setresuid32=,208,208, setresgid=119,170,170,149
setresgid32=,210,210, setfsuid=122,138,138,151 setfsuid32=,215,215, setfsgid=123,139,139,152
setfsgid32=,216,216,

# Their signals and timers
rt_sigaction=13,174,174,134 rt_sigprocmask=14,175,175,135 rt_sigreturn=15,173,173,139
rt_sigpending=127,176,176,136 rt_sigsuspend=130,179,179,133 rt_sigtimedwait=128,177,177,137
rt_sigtimedwait_time64=,421,421, rt_tgsigqueueinfo=297,335,363,240 sigaction=,67,67, sigprocmask=,126,126,
sigreturn=,119,119, sigaltstack=131,186,186,132 signalfd=282,321,349, signalfd4=289,327,355,74
tkill=200,238,238,130 tgkill=234,270,268,131 pidfd_send_signal=424,424,424,424 alarm=37,27,,
getitimer=36,105,105,102 setitimer=38,104,104,103 timer_create=222,259,257,107 timer_delete=226,263,261,111
timer_settime=223,260,258,110 timer_settime64=,409,409, timer_gettime=224,261,259,108
timer_gettime64=,408,408, timer_getoverrun=225,262,260,109 timerfd_create=283,322,350,85
timerfd_settime=286,325,353,86 timerfd_settime64=,411,411, timerfd_gettime=287,326,354,87
timerfd_gettime64=,410,410,

# Queries
getpid=39,20,20,172 getppid=110,64,64,173 gettid=186,224,224,178 getpgid=121,132,132,155 getpgrp=111,65,65,
getsid=124,147,147,156 getuid=102,24,24,174 getuid32=,199,199, geteuid=107,49,49,175 geteuid32=,201,201,
getgid=104,47,47,176 getgid32=,200,200, getegid=108,50,50,177 getegid32=,202,202, getresuid=118,165,165,148
getresuid32=,209,209, getresgid=120,171,171,150 getresgid32=,211,211, getgroups=115,80,80,158
getgroups32=,205,205, capget=125,184,184,90 getrlimit=97,76,,163 ugetrlimit=,191,191, getrusage=98,77,77,165
getpriority=140,96,96,141 ioprio_get=252,290,315,31 sched_getaffinity=204,242,242,123
sched_getparam=143,155,155,121 sched_getscheduler=145,157,157,120 sched_getattr=315,352,381,275
sched_get_priority_max=146,159,159,125 sched_get_priority_min=147,160,160,126
sched_rr_get_interval=148,161,161,127 getcpu=309,318,345,168 riscv_hwprobe=,,,258 uname=63,122,122,160
sysinfo=99,116,116,179 statmount=457,457,457,457 listmount=458,458,458,458 getrandom=318,355,384,278
time=201,13,, times=100,43,43,153 gettimeofday=96,78,78,169 clock_gettime=228,265,263,113
clock_gettime64=,403,403, clock_getres=229,266,264,114 clock_getres_time64=,406,406,
"""
_REPORTED: Final = """
mount=165,21,21,40 umount2=166,52,52,39 chroot=161,61,61,51 pivot_root=155,217,218,41 unshare=272,310,337,97
setns=308,346,375,268 sethostname=170,74,74,161 reboot=169,88,88,142 settimeofday=164,79,79,170
clock_settime=227,264,262,112 msgget=68,399,303,186 mq_open=240,277,274,180 ipc=,117,,
add_key=248,286,309,217 keyctl=250,288,311,219 bpf=321,357,386,280 perf_event_open=298,336,364,241
userfaultfd=323,374,388,282 process_vm_readv=310,347,376,270 process_vm_writev=311,348,377,271
name_to_handle_at=303,341,370,264 io_uring_setup=425,425,425,425 io_uring_enter=426,426,426,426
"""
"""These are here only so that messages can name them."""


def harmless(machine: int) -> dict[int, str]:
    """Return the names of a machine's harmless calls, by number."""
    return _column(_HARMLESS, machine)


def reported_name(machine: int, number: int) -> str:
    """Return the name of a call that is reported, or its number if it is a rare one."""
    return _column(_REPORTED, machine).get(number, str(number))


@functools.cache
def _column(table: str, machine: int) -> dict[int, str]:
    cells = [(row.split(",")[COLUMNS[machine]], name) for name, row in re.findall(r"(\w+)=(\S+)", table)]
    return {int(number): name for number, name in cells if number}
