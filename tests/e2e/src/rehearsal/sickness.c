// Preloaded into a server, lets a test move its time of day and refuse it new threads while it runs. The test writes the two numbers
// into the file that REDOUBT_SICKNESS names. A real limit on threads would not hold for root.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <time.h>
#include <unistd.h>

struct sickness {
    int64_t clock_offset_seconds;
    int64_t refuses_threads;
};

static const struct sickness healthy;
static const volatile struct sickness *sickness = &healthy;

__attribute__((constructor)) static void map_sickness(void) {
    int file = open(getenv("REDOUBT_SICKNESS"), O_RDONLY);
    void *mapped = mmap(NULL, sizeof healthy, PROT_READ, MAP_SHARED, file, 0);
    if (mapped == MAP_FAILED) {
        abort();
    }
    close(file);
    sickness = mapped;
}

int clock_gettime(clockid_t clock, struct timespec *time) {
    static int (*real)(clockid_t, struct timespec *);
    if (!real) {
        real = dlsym(RTLD_NEXT, "clock_gettime");
    }
    int outcome = real(clock, time);
    if (outcome == 0 && (clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE)) {
        time->tv_sec += sickness->clock_offset_seconds;
    }
    return outcome;
}

int pthread_create(pthread_t *thread, const pthread_attr_t *attributes, void *(*run)(void *), void *argument) {
    int (*real)(pthread_t *, const pthread_attr_t *, void *(*)(void *), void *) = dlsym(RTLD_NEXT, "pthread_create");
    return sickness->refuses_threads ? EAGAIN : real(thread, attributes, run, argument);
}
