// The part of the stub for MIG, included by nvml.c.
//
// The key mig of the control file enables MIG on a GPU. Its value is the number of MIG devices: a
// 3g.40gb, and then 1g.10gb, as on an A100 with 80 GB.

// mig_count returns the number of MIG devices; -1: MIG is off.
static int mig_count(nvmlDevice_t d) { return value(d, "consumer", 0) ? -1 : value(d, "mig", -1); }

enum { MAX_PARTS = 7 };
static struct nvmlDevice_st parts[MAX_GPUS][MAX_PARTS];

static const char *mig_profile(nvmlDevice_t d) { return d.handle->part == 1 ? "3g.40gb" : "1g.10gb"; }
static unsigned long long mig_memory_mib(nvmlDevice_t d) { return d.handle->part == 1 ? 40192 : 9856; }

// The UUID follows from the GPU and the id of the instance, as with the real driver.
static void mig_uuid(nvmlDevice_t d, char *uuid, unsigned int length) {
	snprintf(uuid, length, "MIG-00000000-0000-0000-%04d-%012d", number("host", HOST, 0), 100 * (value(d, "card", d.handle->gpu) + 1) + d.handle->part - 1);
}

#ifndef OLD
EXPORT nvmlReturn_t nvmlDeviceGetMigMode(nvmlDevice_t d, unsigned int *current, unsigned int *pending) {
	DATACENTER(d);
	*current = *pending = mig_count(d) >= 0;
	return NVML_SUCCESS;
}
EXPORT nvmlReturn_t nvmlDeviceGetMaxMigDeviceCount(nvmlDevice_t d, unsigned int *count) { DATACENTER(d); *count = MAX_PARTS; return NVML_SUCCESS; }
EXPORT nvmlReturn_t nvmlDeviceGetMigDeviceHandleByIndex(nvmlDevice_t d, unsigned int i, nvmlDevice_t *part) {
	WHOLE(d);
	if (i >= MAX_PARTS || (int)i >= mig_count(d))
		return NVML_ERROR_NOT_FOUND;
	part->handle = &parts[d.handle->gpu][i];
	part->handle->gpu = d.handle->gpu, part->handle->part = i + 1;
	return NVML_SUCCESS;
}
EXPORT nvmlReturn_t nvmlDeviceGetGpuInstanceId(nvmlDevice_t d, unsigned int *id) { ENTER(); *id = d.handle->part; return NVML_SUCCESS; }
EXPORT nvmlReturn_t nvmlDeviceGetComputeInstanceId(nvmlDevice_t d, unsigned int *id) { ENTER(); *id = 0; return NVML_SUCCESS; }
#endif
