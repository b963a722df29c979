/* A disk to preload. The file SLOW_DISK has "SYNC_MS BYTES_PER_SECOND READ_MS", and can change at any time.
 * A sync takes SYNC_MS, and its file's new bytes queue for the bandwidth. A read of a segment takes READ_MS. */
#define _GNU_SOURCE
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { FILES = 4096 };
enum setting { SYNC_MS, BYTES_PER_SECOND, READ_MS, SETTINGS };

static long unsynced[FILES];
static pthread_mutex_t bandwidth = PTHREAD_MUTEX_INITIALIZER;

static long get(enum setting setting) {
    long values[SETTINGS] = {0};
    FILE *file = fopen(getenv("SLOW_DISK"), "r");
    if (!file) {
        return 0;
    }
    int count = fscanf(file, "%ld %ld %ld", values, values + 1, values + 2);
    fclose(file);
    return count == SETTINGS ? values[setting] : 0;
}

ssize_t pwrite64(int file, const void *buffer, size_t length, off64_t position) {
    unsynced[file % FILES] += length;
    return syscall(SYS_pwrite64, file, buffer, length, position);
}

int fsync(int file) {
    long rate = get(BYTES_PER_SECOND), bytes = unsynced[file % FILES];
    unsynced[file % FILES] = 0;
    usleep(1000 * get(SYNC_MS));
    if (rate > 0 && bytes > 0) {
        pthread_mutex_lock(&bandwidth);
        usleep(1000000 * bytes / rate);
        pthread_mutex_unlock(&bandwidth);
    }
    return 0;
}

int fdatasync(int file) {
    return fsync(file);
}

ssize_t read(int file, void *buffer, size_t length) {
    char link[32], path[4096] = {0};
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    if (readlink(link, path, sizeof path - 1) > 0 && strstr(path, "/logs/")) {
        usleep(1000 * get(READ_MS));
    }
    return syscall(SYS_read, file, buffer, length);
}
