/* A getaddrinfo to preload. Names that contain .slow.test resolve to 127.0.0.1 after LOOKUP_MS milliseconds.
 * Every other name is unknown, so no name server is ever asked. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **found) {
    __typeof__(getaddrinfo) *real = dlsym(RTLD_NEXT, "getaddrinfo");
    struct addrinfo numeric = hints ? *hints : (struct addrinfo){0};
    numeric.ai_flags |= AI_NUMERICHOST;
    if (name && strstr(name, ".slow.test")) {
        long ms = atol(getenv("LOOKUP_MS"));
        struct timespec left = {ms / 1000, ms % 1000 * 1000000};
        while (nanosleep(&left, &left) != 0) {
        }
        name = "127.0.0.1";
    }
    return real(name, service, &numeric, found);
}
