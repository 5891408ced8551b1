// The part of the stub with the settings, the fabric, the PCIe link and the wear of a GPU.
//
// Keys and their defaults; a key without a default is a value that the GPU doesn't support:
//   capability       major number of the compute capability: 8
//   throttle         bit mask of the reasons for lower clocks, in decimal: 4
//   compute_mode     2: prohibited, 3: exclusive process: 0
//   ecc_mode         1
//   next_ecc_mode    after the next reboot: the value of ecc_mode
//   pcie_width, pcie_max_width  16, 16
//   virtual          1: passed through to a virtual machine, 2: a vGPU: 0
//   requested_power_limit  W
//   pstate           performance state, 8 for an idle card that saves power: 0
//   c2c              1: the GPU is connected to the processor by NVLink-C2C
//   fabric_state     1: not started, 2: in progress, 3: completed: 0, as on a GPU without a fabric
//   fabric_status    result of the completed registration: 0
//   fabric_health    bit mask, in decimal: 0
//   retired_sbe, retired_dbe, retired_pending  pages
//   sram_exceeded    0
//   channel_repair, tpc_repair, unrepairable
//   inforom_corrupt  0

// OPTIONAL begins the functions that a GPU supports only with a key.
#define OPTIONAL(d, key) do { WHOLE(d); if (value(d, key, -1) < 0) return NVML_ERROR_NOT_SUPPORTED; } while (0)

EXPORT nvmlReturn_t nvmlDeviceGetComputeMode(nvmlDevice_t d, nvmlComputeMode_t *mode) { WHOLE(d); *mode = value(d, "compute_mode", 0); return NVML_SUCCESS; }
EXPORT nvmlReturn_t nvmlDeviceGetEccMode(nvmlDevice_t d, nvmlEnableState_t *current, nvmlEnableState_t *pending) {
	DATACENTER(d);
	*current = value(d, "ecc_mode", 1), *pending = value(d, "next_ecc_mode", *current);
	return NVML_SUCCESS;
}

EXPORT nvmlReturn_t nvmlDeviceGetCurrPcieLinkWidth(nvmlDevice_t d, unsigned int *lanes) { WHOLE(d); *lanes = value(d, "pcie_width", 16); return NVML_SUCCESS; }
EXPORT nvmlReturn_t nvmlDeviceGetMaxPcieLinkWidth(nvmlDevice_t d, unsigned int *lanes) { WHOLE(d); *lanes = value(d, "pcie_max_width", 16); return NVML_SUCCESS; }
EXPORT nvmlReturn_t nvmlDeviceGetPerformanceState(nvmlDevice_t d, nvmlPstates_t *state) { WHOLE(d); *state = value(d, "pstate", 0); return NVML_SUCCESS; }
EXPORT nvmlReturn_t nvmlDeviceGetVirtualizationMode(nvmlDevice_t d, nvmlGpuVirtualizationMode_t *mode) { WHOLE(d); *mode = value(d, "virtual", 0); return NVML_SUCCESS; }
EXPORT nvmlReturn_t nvmlDeviceGetPowerManagementLimit(nvmlDevice_t d, unsigned int *mw) { OPTIONAL(d, "requested_power_limit"); *mw = 1000 * value(d, "requested_power_limit", 0); return NVML_SUCCESS; }
EXPORT nvmlReturn_t nvmlDeviceGetC2cModeInfoV(nvmlDevice_t d, nvmlC2cModeInfo_v1_t *info) { OPTIONAL(d, "c2c"); info->isC2cEnabled = value(d, "c2c", 0); return NVML_SUCCESS; }

EXPORT nvmlReturn_t nvmlDeviceGetGpuFabricInfo(nvmlDevice_t d, nvmlGpuFabricInfo_t *info) {
	DATACENTER(d);
	info->state = value(d, "fabric_state", 0), info->status = value(d, "fabric_status", 0);
	return NVML_SUCCESS;
}
EXPORT nvmlReturn_t nvmlDeviceGetGpuFabricInfoV(nvmlDevice_t d, nvmlGpuFabricInfoV_t *info) {
	DATACENTER(d);
	if (info->version != nvmlGpuFabricInfo_v2)
		return NVML_ERROR_ARGUMENT_VERSION_MISMATCH;
	info->state = value(d, "fabric_state", 0), info->status = value(d, "fabric_status", 0), info->healthMask = value(d, "fabric_health", 0);
	return NVML_SUCCESS;
}

EXPORT nvmlReturn_t nvmlDeviceGetSramEccErrorStatus(nvmlDevice_t d, nvmlEccSramErrorStatus_t *status) { DATACENTER(d); status->bThresholdExceeded = value(d, "sram_exceeded", 0); return NVML_SUCCESS; }
EXPORT nvmlReturn_t nvmlDeviceGetRepairStatus(nvmlDevice_t d, nvmlRepairStatus_t *status) {
	WHOLE(d);
	if (value(d, "channel_repair", -1) < 0 && value(d, "tpc_repair", -1) < 0)
		return NVML_ERROR_NOT_SUPPORTED;
	status->bChannelRepairPending = value(d, "channel_repair", 0), status->bTpcRepairPending = value(d, "tpc_repair", 0);
	return NVML_SUCCESS;
}
EXPORT nvmlReturn_t nvmlDeviceGetUnrepairableMemoryFlag_v1(nvmlDevice_t d, nvmlUnrepairableMemoryStatus_v1_t *status) { OPTIONAL(d, "unrepairable"); status->bUnrepairableMemory = value(d, "unrepairable", 0); return NVML_SUCCESS; }
EXPORT nvmlReturn_t nvmlDeviceValidateInforom(nvmlDevice_t d) { DATACENTER(d); return value(d, "inforom_corrupt", 0) ? NVML_ERROR_CORRUPTED_INFOROM : NVML_SUCCESS; }

// retirement_field sets a field about retired pages, and returns 0 if the field is another one or has no key.
static int retirement_field(nvmlDevice_t d, nvmlFieldValue_t *f) {
	const char *key = f->fieldId == NVML_FI_DEV_RETIRED_SBE ? "retired_sbe" : f->fieldId == NVML_FI_DEV_RETIRED_DBE ? "retired_dbe" :
		f->fieldId == NVML_FI_DEV_RETIRED_PENDING ? "retired_pending" : NULL;
	if (!key || value(d, key, -1) < 0)
		return 0;
	f->value.uiVal = value(d, key, 0);
	return 1;
}
