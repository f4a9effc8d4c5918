// A router between the TUN devices wire1 to wire9, which have the addresses 10.0.0.1 to 10.0.0.9.
// It delays every packet, and can drop some or limit the rate of single TCP connections. Unlike
// netem, it needs no optional part of the kernel's traffic control.
//
// Usage: wire DELAY_MICROSECONDS
//
// It prints a line once the devices exist. Each line of its input replaces a setting:
//
//     throttle SENDERS RECEIVERS FROM_NODE BYTES_PER_SECOND
//     loss HOST PERCENT
//
// SENDERS and RECEIVERS have a bit for each host. With FROM_NODE 1, the limit applies to what a
// node's port sends, and with 0 to what it receives. The throttle drops nothing, so TCP's windows
// bound the queue. The loss applies to the packets from and to one host.
#define _GNU_SOURCE
#include <err.h>
#include <fcntl.h>
#include <linux/if.h>
#include <linux/if_tun.h>
#include <linux/virtio_net.h>
#include <netinet/ip.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/queue.h>
#include <time.h>
#include <unistd.h>

enum { HOSTS = 9, HEADER = sizeof(struct virtio_net_hdr), BURST_BYTES = 256 * 1024 };

struct packet {
    TAILQ_ENTRY(packet) link;
    double due;
    int receiver;
    size_t size;
    char bytes[];
};

// Ordered by `due`.
static TAILQ_HEAD(packets, packet) queue = TAILQ_HEAD_INITIALIZER(queue);

// Entry 0 is the input, and the others are the hosts' devices.
static struct pollfd files[HOSTS + 1];

static struct {
    unsigned senders, receivers, from_node;
    double rate;
} throttle;

static struct {
    int host, percent;
} loss;

// One direction of a connection, by sender, receiver and the XOR of the ports.
static struct flow {
    double paid_until; // When the bytes so far would have passed at the throttled rate.
    double last_due;
} flows[HOSTS + 1][HOSTS + 1][1 << 16];

static double now(void) {
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return time.tv_sec + time.tv_nsec / 1e9;
}

static double later(double a, double b) { return a > b ? a : b; }

static int open_device(int host) {
    struct ifreq request = {.ifr_flags = IFF_TUN | IFF_NO_PI | IFF_VNET_HDR};
    snprintf(request.ifr_name, IFNAMSIZ, "wire%d", host);
    int file = open("/dev/net/tun", O_RDWR | O_NONBLOCK);
    // With these offloads, up to 64 KiB pass as one packet and without a checksum.
    if (file < 0 || ioctl(file, TUNSETIFF, &request) < 0 ||
        ioctl(file, TUNSETOFFLOAD, TUN_F_CSUM | TUN_F_TSO4) < 0)
        err(1, "cannot create %s", request.ifr_name);
    return file;
}

// When a TCP segment may leave its sender.
static double departure(int sender, int receiver, const struct tcphdr *tcp, size_t size) {
    struct flow *flow = &flows[sender][receiver][tcp->source ^ tcp->dest];
    int port = ntohs(throttle.from_node ? tcp->source : tcp->dest);
    double time = now();
    if ((throttle.senders >> sender & throttle.receivers >> receiver & 1) &&
        port >= 6379 && port <= 6381) {
        double earliest = time - BURST_BYTES / throttle.rate;
        flow->paid_until = later(flow->paid_until, earliest) + size / throttle.rate;
        time = later(time, flow->paid_until);
    }
    // A connection's packets stay in order when its throttle ends.
    return flow->last_due = later(flow->last_due, time);
}

static void enqueue(struct packet *packet) {
    struct packet *before = TAILQ_LAST(&queue, packets);
    while (before && before->due > packet->due) before = TAILQ_PREV(before, packets, link);
    if (before) TAILQ_INSERT_AFTER(&queue, before, packet, link);
    else TAILQ_INSERT_HEAD(&queue, packet, link);
}

static void receive(int sender, double delay) {
    static char bytes[HEADER + (1 << 16)];
    ssize_t size;
    while ((size = read(files[sender].fd, bytes, sizeof bytes)) > 0) {
        struct iphdr ip;
        struct tcphdr tcp;
        memcpy(&ip, bytes + HEADER, sizeof ip);
        memcpy(&tcp, bytes + HEADER + 4 * ip.ihl, sizeof tcp);
        int receiver = ntohl(ip.daddr) & 0xff;
        if (ip.version != 4 || ip.protocol != IPPROTO_TCP || receiver < 1 || receiver > HOSTS)
            continue;
        if ((sender == loss.host || receiver == loss.host) && rand() % 100 < loss.percent) continue;
        struct packet *packet = malloc(sizeof *packet + size);
        if (!packet) err(1, "malloc");
        packet->due = departure(sender, receiver, &tcp, size) + delay;
        packet->receiver = receiver;
        packet->size = size;
        memcpy(packet->bytes, bytes, size);
        enqueue(packet);
    }
}

// Delivers the packets that are due, and returns the seconds until the next one is.
static double deliver(void) {
    struct packet *packet;
    while ((packet = TAILQ_FIRST(&queue))) {
        double left = packet->due - now();
        if (left > 0) return left;
        TAILQ_REMOVE(&queue, packet, link);
        // A device that is down refuses the packet, which is then lost.
        ssize_t written = write(files[packet->receiver].fd, packet->bytes, packet->size);
        (void)written;
        free(packet);
    }
    return 60;
}

static void read_setting(void) {
    char line[128];
    if (!fgets(line, sizeof line, stdin)) exit(0);
    if (sscanf(line, "loss %d %d", &loss.host, &loss.percent) == 2) return;
    if (sscanf(line, "throttle %u %u %u %lf", &throttle.senders, &throttle.receivers,
               &throttle.from_node, &throttle.rate) != 4)
        errx(1, "invalid setting: %s", line);
}

int main(int count, char **arguments) {
    if (count != 2) errx(2, "usage: wire DELAY_MICROSECONDS");
    double delay = atof(arguments[1]) / 1e6;
    prctl(PR_SET_TIMERSLACK, 1);
    // A buffer would hide a second line from ppoll.
    setbuf(stdin, NULL);
    for (int host = 0; host <= HOSTS; host++)
        files[host] = (struct pollfd){.fd = host ? open_device(host) : 0, .events = POLLIN};
    puts("ready");
    fflush(stdout);

    for (;;) {
        double left = deliver();
        struct timespec timeout = {left, (left - (long)left) * 1e9};
        if (ppoll(files, HOSTS + 1, &timeout, NULL) < 0) err(1, "ppoll");
        if (files[0].revents) read_setting();
        for (int host = 1; host <= HOSTS; host++)
            if (files[host].revents & POLLIN) receive(host, delay);
    }
}
