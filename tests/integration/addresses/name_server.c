/* Preloaded into a sidecar: answers for names under .test from the files in $TEST_NAMES.
 * A file has a delay in seconds and an IP address. Each lookup adds a line to the file "asked".
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static FILE *open_file(const char *name, const char *mode) {
    char path[4096];
    snprintf(path, sizeof path, "%s/%s", getenv("TEST_NAMES"), name);
    return fopen(path, mode);
}

int getaddrinfo(const char *host, const char *port, const struct addrinfo *hints, struct addrinfo **found) {
    __typeof__(getaddrinfo) *real = dlsym(RTLD_NEXT, "getaddrinfo");
    if (!host || !strstr(host, ".test")) return real(host, port, hints, found);

    unsigned delay_s;
    char address[64];
    FILE *file = open_file(host, "r");
    if (!file) return EAI_NONAME;
    int fields = fscanf(file, "%u %63s", &delay_s, address);
    fclose(file);
    if (fields != 2 || !(file = open_file("asked", "a"))) return EAI_FAIL;
    fprintf(file, "%s\n", host);
    fclose(file);
    while (delay_s) delay_s = sleep(delay_s);
    return real(address, port, hints, found);
}
