/* A preloaded library that delays syncs while the file named by OX_SYNC_DELAY_FILE exists.
 *
 * The file contains the delay in milliseconds, and removing it releases the waiting syncs. Each
 * delayed sync appends a "+", which proves that the fault took effect. */
#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static long now_ms(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static long delayed_syscall(long number, long first, long second, long third) {
    const char *path = getenv("OX_SYNC_DELAY_FILE");
    FILE *file = path ? fopen(path, "r+") : NULL;
    long started = now_ms(), delay_ms = 0;
    if (file) {
        if (fscanf(file, "%ld", &delay_ms) == 1 && fseek(file, 0, SEEK_END) == 0) {
            fputc('+', file);
        }
        fclose(file);
        while (now_ms() - started < delay_ms && access(path, F_OK) == 0) {
            usleep(20000);
        }
    }
    return syscall(number, first, second, third);
}

int fsync(int fd) { return delayed_syscall(SYS_fsync, fd, 0, 0); }

int fdatasync(int fd) { return delayed_syscall(SYS_fdatasync, fd, 0, 0); }

int msync(void *address, size_t length, int flags) {
    return delayed_syscall(SYS_msync, (long)address, length, flags);
}
