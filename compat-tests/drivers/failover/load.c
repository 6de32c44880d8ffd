/* Writes through the multi-threaded C client. See tests/clients/failover/driver.rs for the protocol. */
#include <poll.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>
#include <zookeeper/zookeeper.h>

enum { SESSION_TIMEOUT_MS = 30000, PAUSE_US = 5000, WARM_UP_WRITES = 10 };

static atomic_int disconnects;

static void on_event(zhandle_t *client, int type, int state, const char *path, void *context) {
    (void)client, (void)path, (void)context;
    if (type == ZOO_SESSION_EVENT && state != ZOO_CONNECTED_STATE) {
        disconnects++;
    }
}

static long long now_us(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * 1000000LL + now.tv_nsec / 1000;
}

/* Returns the microseconds until a write succeeds, and then pauses. */
static long long time_write(zhandle_t *client) {
    static const char data[100];
    long long started = now_us();
    for (;;) {
        int code = zoo_set(client, "/load", data, sizeof data, -1);
        long long stall = now_us() - started;
        usleep(PAUSE_US);
        if (code == ZOK) {
            return stall;
        }
        if (code != ZCONNECTIONLOSS && code != ZOPERATIONTIMEOUT) {
            fprintf(stderr, "zoo_set: %s\n", zerror(code));
            exit(1);
        }
    }
}

int main(void) {
    char line[256];
    setlinebuf(stdout);
    zoo_set_debug_level(0);
    while (fgets(line, sizeof line, stdin)) {
        line[strcspn(line, "\n")] = '\0';
        disconnects = 0;
        zhandle_t *client = zookeeper_init(line, on_event, SESSION_TIMEOUT_MS, NULL, NULL, 0);
        if (!client) {
            perror("zookeeper_init");
            return 1;
        }
        for (int i = 0; i < WARM_UP_WRITES; i++) {
            time_write(client);
        }
        puts("ready");
        long long longest = 0;
        for (int is_last = 0; !is_last;) {
            is_last = poll(&(struct pollfd){.fd = STDIN_FILENO, .events = POLLIN}, 1, 0);
            long long stall = time_write(client);
            longest = longest < stall ? stall : longest;
        }
        int count = disconnects;
        zookeeper_close(client);
        if (!fgets(line, sizeof line, stdin)) {
            return 1;
        }
        printf("%lld %d - -\n", longest, count);
    }
    return 0;
}
