/* A sick disk to preload. The file SICK_BLOCK has "NAME_PART DELAY_MS ERRNO", and can change at any time. A read of the
 * first 512 bytes of a segment with that part in its name takes DELAY_MS, and then fails with ERRNO unless that is 0.
 * Any read or sync of a segment on the thread of the library's driver is reported on stderr. */
#define _GNU_SOURCE
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { PATH_BYTES = 4096, BLOCK_BYTES = 512 };

static int is_segment(int file, char *path) {
    char link[32], thread[16] = {0};
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    if (readlink(link, path, PATH_BYTES - 1) <= 0 || !strstr(path, "/logs/") || !strstr(path, ".log")) {
        return 0;
    }
    prctl(PR_GET_NAME, thread);
    if (strcmp(thread, "broker") == 0) {
        fprintf(stderr, "the driver waits for %s\n", path);
    }
    return 1;
}

static int fails(int file, off_t position) {
    char path[PATH_BYTES] = {0}, part[64];
    int delay_ms, error;
    FILE *settings = is_segment(file, path) ? fopen(getenv("SICK_BLOCK"), "r") : NULL;
    if (!settings) {
        return 0;
    }
    int count = fscanf(settings, "%63s %d %d", part, &delay_ms, &error);
    fclose(settings);
    if (count != 3 || !strstr(strrchr(path, '/'), part) || position >= BLOCK_BYTES) {
        return 0;
    }
    usleep(1000 * delay_ms);
    errno = error;
    return error != 0;
}

ssize_t read(int file, void *buffer, size_t length) {
    return fails(file, lseek(file, 0, SEEK_CUR)) ? -1 : syscall(SYS_read, file, buffer, length);
}

ssize_t pread64(int file, void *buffer, size_t length, off64_t position) {
    return fails(file, position) ? -1 : syscall(SYS_pread64, file, buffer, length, position);
}

int fdatasync(int file) {
    char path[PATH_BYTES] = {0};
    is_segment(file, path);
    return syscall(SYS_fdatasync, file);
}
