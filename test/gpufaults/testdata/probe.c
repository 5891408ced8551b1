// Does what CUDA and NCCL do in a container, and prints each failure. The arguments are libraries that must load.
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static int failed;

// Other errors only mean that the kernel has no such driver, or no NUMA.
static void allowed(const char *what, long result) {
	if (result < 0 && (errno == EPERM || errno == EACCES || errno == ENOENT)) failed = printf("%s: %s\n", what, strerror(errno));
}

int main(int count, char **libraries) {
	for (int i = 1; i < count; i++)
		if (!dlopen(libraries[i], RTLD_LAZY)) failed = printf("%s\n", dlerror());
	allowed("/dev/nvidiactl", open("/dev/nvidiactl", O_RDWR));
	allowed("/dev/nvidia-uvm", open("/dev/nvidia-uvm", O_RDWR));
	allowed("get_mempolicy", syscall(SYS_get_mempolicy, 0, 0, 0, 0, 0));
	allowed("set_mempolicy", syscall(SYS_set_mempolicy, 0, 0, 0));
	allowed("mbind", syscall(SYS_mbind, 0, 0, 0, 0, 0, 0));
	return failed != 0;
}
