// Preloaded into a server, puts its time of day one hour ahead.
#define _GNU_SOURCE
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *time) {
    if (syscall(SYS_clock_gettime, clock, time) != 0) {
        return -1;
    }
    time->tv_sec += clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE ? 60 * 60 : 0;
    return 0;
}
