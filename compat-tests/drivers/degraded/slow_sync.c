/* A preloaded library that prolongs syncs while the file named by OX_SYNC_DELAY_FILE exists.
 *
 * The file starts with the duration of a sync in microseconds, which includes the real sync. A rate
 * in MB/s may follow on that line. It adds the time for writing the synced file's dirty pages.
 * Removing or replacing the file releases the waiting syncs. Each sync appends the line "+" when it
 * starts, and the line "=MICROSECONDS" when it ends. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

/* How often a waiting sync checks whether it has been released. */
#define POLL_INTERVAL_US 10000

/* Older headers lack this system call of Linux 6.5. */
#define CACHESTAT 451

static long long dirty_bytes(int fd) {
    unsigned long long whole_file[2] = {0, 0};
    struct {
        unsigned long long cached, dirty, others[3];
    } pages = {0};
    syscall(CACHESTAT, fd, whole_file, &pages, 0);
    return (long long)pages.dirty * getpagesize();
}

static long long now_us(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000000LL + now.tv_nsec / 1000;
}

static void wait_until(long long deadline_us, int control) {
    struct stat status;
    while (fstat(control, &status) == 0 && status.st_nlink > 0) {
        long long left_us = deadline_us - now_us();
        if (left_us <= 0) {
            return;
        }
        usleep(left_us < POLL_INTERVAL_US ? left_us : POLL_INTERVAL_US);
    }
}

static long delayed_syscall(long number, long first, long second, long third) {
    long long started_us = now_us();
    const char *path = getenv("OX_SYNC_DELAY_FILE");
    int control = path ? open(path, O_RDWR | O_APPEND | O_CLOEXEC) : -1;
    if (control < 0) {
        return syscall(number, first, second, third);
    }
    char text[24] = "";
    char *rest = text;
    long long duration_us = read(control, text, sizeof text - 1) > 0 ? strtoll(text, &rest, 10) : 0;
    if (*rest == ' ' && number != SYS_msync) {
        duration_us += dirty_bytes((int)first) / atoll(rest);
    }
    dprintf(control, "+\n");
    long result = syscall(number, first, second, third);
    int error = errno;
    wait_until(started_us + duration_us, control);
    dprintf(control, "=%lld\n", now_us() - started_us);
    close(control);
    errno = error;
    return result;
}

int fsync(int fd) { return delayed_syscall(SYS_fsync, fd, 0, 0); }

int fdatasync(int fd) { return delayed_syscall(SYS_fdatasync, fd, 0, 0); }

int msync(void *address, size_t length, int flags) {
    return delayed_syscall(SYS_msync, (long)address, length, flags);
}
