/* Delays each file sync by five milliseconds, as on a busy shared disk. */
#define _GNU_SOURCE
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static void wait(void)
{
	struct timespec time = { 0, 5 * 1000 * 1000 };

	nanosleep(&time, NULL);
}

int fsync(int file)
{
	wait();
	return (int)syscall(SYS_fsync, file);
}

int fdatasync(int file)
{
	wait();
	return (int)syscall(SYS_fdatasync, file);
}
