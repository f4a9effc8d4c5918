// A library for LD_PRELOAD. Files in the working directory set its faults, in milliseconds:
// fsync-delay and fdatasync-delay at any time, and clock-error at the start. While there is a file
// named network-disk, locks and syncs of directories fail as they do on some network file systems.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>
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

static int is_on_network_disk(void) { return access("network-disk", F_OK) == 0; }

int fsync(int file) {
    struct stat status;
    if (is_on_network_disk() && fstat(file, &status) == 0 && S_ISDIR(status.st_mode)) {
        errno = EINVAL;
        return -1;
    }
    return call_late("fsync", "fsync-delay", file);
}

// NFS turns this call into a POSIX lock, for which the file must be open in the matching mode.
int flock(int file, int operation) {
    int (*next)(int, int) = dlsym(RTLD_NEXT, "flock");
    int mode = fcntl(file, F_GETFL) & O_ACCMODE;
    int is_refused = operation & LOCK_EX ? mode == O_RDONLY : operation & LOCK_SH && mode == O_WRONLY;
    if (is_refused && is_on_network_disk()) {
        errno = EBADF;
        return -1;
    }
    return next(file, operation);
}

int fdatasync(int file) { return call_late("fdatasync", "fdatasync-delay", file); }

int clock_gettime(clockid_t clock, struct timespec *time) {
    int result = next_clock_gettime(clock, time);
    if (result == 0 && clock == CLOCK_REALTIME) time->tv_sec += clock_error / 1000;
    return result;
}
