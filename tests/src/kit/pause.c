/* The process that holds a pod's namespaces open. */
#include <signal.h>
#include <unistd.h>

static void quit(int number) { _exit(0); }

int main(int count, char **arguments) {
    /* kubeadm's health check runs it with -v, and waits for it to exit. */
    if (count > 1) return 0;
    signal(SIGINT, quit);
    signal(SIGTERM, quit);
    signal(SIGCHLD, SIG_IGN);
    for (;;) pause();
}
