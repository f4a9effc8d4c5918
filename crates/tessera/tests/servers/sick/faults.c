// A library for LD_PRELOAD. Files in the working directory set its faults, in milliseconds:
// fsync-delay and fdatasync-delay at any time, and clock-error at the start.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

static long clock_error;
static int (*next_clock_gettime)(clockid_t, struct timespec *);

static long number_in(const char *name) {
    char text[32] = {0};
    int file = open(name, O_RDONLY);
    if (file < 0) return 0;
    ssize_t size = read(file, text, sizeof text - 1);
    close(file);
    return size > 0 ? atol(text) : 0;
}

__attribute__((constructor)) static void start(void) {
    clock_error = number_in("clock-error");
    next_clock_gettime = dlsym(RTLD_NEXT, "clock_gettime");
}

static int call_late(const char *function, const char *setting, int file) {
    int (*next)(int) = dlsym(RTLD_NEXT, function);
    long millis = number_in(setting);
    if (millis > 0) usleep(millis * 1000);
    return next(file);
}

int fsync(int file) { return call_late("fsync", "fsync-delay", file); }

int fdatasync(int file) { return call_late("fdatasync", "fdatasync-delay", file); }

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = next_clock_gettime(clock, time);
    if (result == 0 && clock == CLOCK_REALTIME) time->tv_sec += clock_error / 1000;
    return result;
}
