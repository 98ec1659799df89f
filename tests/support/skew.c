// Skews the clocks of one process. SKEW holds two numbers: the seconds by which its wall clock is
// ahead, and the parts per million by which its oscillator is fast.
#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static long long ahead_s, drift_ppm;

__attribute__((constructor)) static void read_skew(void) {
    const char *skew = getenv("SKEW");
    if (!skew || sscanf(skew, "%lld %lld", &ahead_s, &drift_ppm) != 2) abort();
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = syscall(SYS_clock_gettime, clock, time);
    if (result == 0 && clock == CLOCK_REALTIME) time->tv_sec += ahead_s;
    if (result == 0 && clock == CLOCK_MONOTONIC_RAW) {
        __int128 ns = (__int128)time->tv_sec * 1000000000 + time->tv_nsec;
        ns += ns * drift_ppm / 1000000;
        *time = (struct timespec){ns / 1000000000, ns % 1000000000};
    }
    return result;
}
