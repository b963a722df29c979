/* A file system to preload, on which each unlink takes 2 ms. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { UNLINK_US = 2000 };

int unlink(const char *path) {
    usleep(UNLINK_US);
    return syscall(SYS_unlinkat, AT_FDCWD, path, 0);
}
