// Go's runtime gets its random bytes from this function of Windows 10, which Wine 8 doesn't have. The function calls
// getrandom of Linux directly, so that the library needs no compiler and no other library for Windows.
__attribute__((ms_abi)) int ProcessPrng(char *data, long size) {
	while (size > 0) {
		long n;
		__asm__ volatile("syscall" : "=a"(n) : "a"(318), "D"(data), "S"(size), "d"(0) : "rcx", "r11", "memory");
		if (n > 0) {
			data += n;
			size -= n;
		}
	}
	return 1;
}
