/* Reads to preload. Those that touch the first 512 bytes of the files in BAD_INODES, a list such as
 * " 12 34 ", fail with BAD_ERRNO. */
#define _GNU_SOURCE
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static int fails(int file, off_t position) {
    struct stat status;
    char inode[32];
    if (fstat(file, &status) != 0 || !S_ISREG(status.st_mode)) {
        return 0;
    }
    snprintf(inode, sizeof inode, " %llu ", (unsigned long long)status.st_ino);
    errno = atoi(getenv("BAD_ERRNO"));
    return strstr(getenv("BAD_INODES"), inode) && position < 512;
}

ssize_t read(int file, void *buffer, size_t length) {
    return fails(file, lseek(file, 0, SEEK_CUR)) ? -1 : syscall(SYS_read, file, buffer, length);
}

ssize_t pread64(int file, void *buffer, size_t length, off64_t position) {
    return fails(file, position) ? -1 : syscall(SYS_pread64, file, buffer, length, position);
}
