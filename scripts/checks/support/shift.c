/* Preloaded into one process: shifts what it sees of time, and nothing else. The file that CLOCKS names has two whole
 * numbers, by how many seconds the wall clock is ahead and how long the machine has been suspended. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *now) {
    long wall = 0, suspended = 0;
    int result = (int)syscall(SYS_clock_gettime, clock, now);
    if (result != 0 || (clock != CLOCK_REALTIME && clock != CLOCK_BOOTTIME)) return result;
    const char *path = getenv("CLOCKS");
    int file = path ? open(path, O_RDONLY | O_CLOEXEC) : -1;
    if (file >= 0) {
        char text[64];
        ssize_t length = read(file, text, sizeof text - 1);
        close(file);
        text[length > 0 ? length : 0] = 0;
        sscanf(text, "%ld %ld", &wall, &suspended);
    }
    now->tv_sec += suspended + (clock == CLOCK_REALTIME ? wall : 0);
    return 0;
}
