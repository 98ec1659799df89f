// The preloaded library of machine.rs. PALISADE_MACHINE names the file with its settings.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/seccomp.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#define NS_PER_S 1000000000

// The fields are in the order of `Field` in machine.rs. Other libraries may call this one before
// its constructor has run, and then find a healthy machine.
static struct {
    _Atomic int64_t has_faulty_disk, clock_offset_us, suspended_us, drift_ppm;
    _Atomic int64_t sync_delay_us, is_disk_full;
    _Atomic int64_t offset_readings, delayed_syncs, refused_writes;
} healthy, *machine = &healthy;

// The C library's function, which needs no system call.
static int (*read_clock)(clockid_t, struct timespec *);

static void require(int holds, const char *error) {
    if (holds) return;
    perror(error);
    _exit(1);
}

// A node calls fallocate past the C library. Without that call, it takes all space by writes.
static void disable_fallocate(void) {
    struct sock_filter rules[] = {
        BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
        BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_fallocate, 0, 1),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | EOPNOTSUPP),
        BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
    };
    struct sock_fprog filter = {sizeof rules / sizeof *rules, rules};
    require(!prctl(PR_SET_NO_NEW_PRIVS, 1L, 0L, 0L, 0L) &&
                !prctl(PR_SET_SECCOMP, (long)SECCOMP_MODE_FILTER, &filter),
            "a faulty disk needs seccomp");
}

__attribute__((constructor)) static void attach(void) {
    const char *path = getenv("PALISADE_MACHINE");
    int file = path ? open(path, O_RDWR) : -1;
    require(file >= 0, "cannot open PALISADE_MACHINE");
    void *shared = mmap(NULL, sizeof healthy, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    require(shared != MAP_FAILED, "cannot map PALISADE_MACHINE");
    close(file);
    machine = shared;
    read_clock = dlsym(RTLD_NEXT, "clock_gettime");
    if (machine->has_faulty_disk) disable_fallocate();
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = read_clock ? read_clock(clock, time) : syscall(SYS_clock_gettime, clock, time);
    int64_t offset_us = clock == CLOCK_REALTIME ? machine->clock_offset_us : 0;
    if (clock == CLOCK_REALTIME || clock == CLOCK_BOOTTIME) offset_us += machine->suspended_us;
    int64_t drift_ppm = clock == CLOCK_MONOTONIC_RAW ? machine->drift_ppm : 0;
    if (result != 0 || (offset_us == 0 && drift_ppm == 0)) return result;
    if (offset_us != 0) machine->offset_readings++;
    __int128 ns = (__int128)time->tv_sec * NS_PER_S + time->tv_nsec;
    ns += ns * drift_ppm / 1000000 + (__int128)offset_us * 1000;
    // Linux has no time before 1970.
    if (ns < 0) ns = 0;
    *time = (struct timespec){ns / NS_PER_S, ns % NS_PER_S};
    return 0;
}

// Sleeps in slices, so that a sync that hangs ends with its fault.
static void delay_sync(void) {
    if (machine->sync_delay_us > 0) machine->delayed_syncs++;
    for (int64_t slept_us = 0, left_us; (left_us = machine->sync_delay_us - slept_us) > 0;) {
        int64_t slice_us = left_us < 10000 ? left_us : 10000;
        usleep(slice_us);
        slept_us += slice_us;
    }
}

int fdatasync(int file) {
    delay_sync();
    return syscall(SYS_fdatasync, file);
}

int fsync(int file) {
    delay_sync();
    return syscall(SYS_fsync, file);
}

int msync(void *pages, size_t count, int flags) {
    delay_sync();
    return syscall(SYS_msync, pages, count, flags);
}

ssize_t pwrite64(int file, const void *bytes, size_t count, off64_t offset) {
    struct stat found;
    if (machine->is_disk_full && !fstat(file, &found) && offset + (off64_t)count > found.st_size) {
        machine->refused_writes++;
        errno = ENOSPC;
        return -1;
    }
    // Each write to a direct log is a sync.
    if (machine->sync_delay_us > 0 && fcntl(file, F_GETFL) & O_DSYNC) delay_sync();
    return syscall(SYS_pwrite64, file, bytes, count, offset);
}
