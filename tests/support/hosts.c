// Replaces the name service of one process. PALISADE_TEST_HOSTS is a directory with a file for
// each name, which holds its IP address.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints,
                struct addrinfo **found) {
    char path[4096], ip[64];
    snprintf(path, sizeof path, "%s/%s", getenv("PALISADE_TEST_HOSTS"), name);
    FILE *file = fopen(path, "r");
    if (!file) return EAI_NONAME;
    int fields = fscanf(file, "%63s", ip);
    fclose(file);
    if (fields != 1) return EAI_AGAIN;
    __typeof__(getaddrinfo) *real = dlsym(RTLD_NEXT, "getaddrinfo");
    return real(ip, service, hints, found);
}
