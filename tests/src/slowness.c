/* Preloaded into a server: delays its syncs and lookups by the milliseconds in the files "sync" and "lookup" of the folder
 * REDOUBT_SLOWNESS. A name that ends in ".test" lists its own IP addresses, with "_" between them. Nothing is sent.
 * If that folder has a file "calls", each fsync and unlink is added to it. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

typedef int (*sync_function)(int);
typedef int (*lookup_function)(const char *, const char *, const struct addrinfo *, struct addrinfo **);

static void delay(const char *kind) {
    char path[4096];
    long ms = 0;
    snprintf(path, sizeof path, "%s/%s", getenv("REDOUBT_SLOWNESS"), kind);
    FILE *file = fopen(path, "re");
    if (!file) return;
    if (fscanf(file, "%ld", &ms) != 1) ms = 0;
    fclose(file);
    struct timespec left = {ms / 1000, ms % 1000 * 1000000};
    while (nanosleep(&left, &left) != 0) {}
}

static void record(const char *call, const char *file) {
    char path[4096];
    snprintf(path, sizeof path, "%s/calls", getenv("REDOUBT_SLOWNESS"));
    FILE *calls = access(path, F_OK) == 0 ? fopen(path, "ae") : NULL;
    if (!calls) return;
    fprintf(calls, "%s %s\n", call, file);
    fclose(calls);
}

int unlink(const char *file) {
    record("unlink", file);
    return ((int (*)(const char *))dlsym(RTLD_NEXT, "unlink"))(file);
}

int fsync(int fd) {
    char link[64], file[4096] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    if (readlink(link, file, sizeof file - 1) > 0) record("fsync", file);
    delay("sync");
    return ((sync_function)dlsym(RTLD_NEXT, "fsync"))(fd);
}

int fdatasync(int fd) {
    delay("sync");
    return ((sync_function)dlsym(RTLD_NEXT, "fdatasync"))(fd);
}

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **found) {
    lookup_function real = (lookup_function)dlsym(RTLD_NEXT, "getaddrinfo");
    const char *suffix = name ? strstr(name, ".test") : NULL;
    if (!suffix) return real(name, service, hints, found);
    delay("lookup");
    char list[256], *rest = list, *ip;
    snprintf(list, sizeof list, "%.*s", (int)(suffix - name), name);
    struct addrinfo numeric = {.ai_flags = AI_NUMERICHOST, .ai_socktype = SOCK_STREAM}, **end = found;
    *found = NULL;
    while ((ip = strsep(&rest, "_"))) {
        if (real(strcmp(ip, "ip6") ? ip : "::1", service, &numeric, end) != 0) *end = NULL;
        while (*end) end = &(*end)->ai_next;
    }
    return *found ? 0 : EAI_NONAME;
}
