package cuda

// Advice that several error messages share.
const (
	resetAdvice          = "reset the GPU: berth admin device repair GPU"
	resetOrReplaceAdvice = "Replace the GPU if this happens again. For now, " + resetAdvice
)

// remedies maps CUDA error codes to advice for operators.
var remedies = map[int]string{
	cudaErrorOutOfMemory:           "Run nvidia-smi to see which processes are using GPU memory",
	cudaErrorDeviceUnavailable:     "The GPU's compute mode is exclusive or prohibited. To restore the default: nvidia-smi -c 0",
	cudaErrorNoDevice:              "Check that /dev/nvidia* exists on the node. To create the device files: nvidia-modprobe -c 0 -u",
	cudaErrorInvalidDevice:         "The container can't access the GPU. Restart berthd on the node",
	cudaErrorDeviceNotLicensed:     "The vGPU isn't licensed. Check the nvidia-gridd service",
	cudaErrorECCUncorrectable:      resetOrReplaceAdvice,
	cudaErrorJITCompilerNotFound:   "libnvidia-ptxjitcompiler is missing. Install all NVIDIA driver libraries on the node",
	cudaErrorUnsupportedPTXVersion: "The driver is too old. Install one from 2018 or later",
	cudaErrorLaunchFailed:          "Check the node's kernel log for \"NVRM\", then " + resetAdvice,
	cudaErrorSystemNotReady:        "Start a Fabric Manager that matches the driver version: systemctl enable --now nvidia-fabricmanager",
	cudaErrorSystemDriverMismatch:  "The driver's library and kernel module versions don't match. Reboot the node",
	cudaErrorUnknown:               "Check the node's kernel log for \"NVRM\". If /dev/nvidia-uvm is missing, run nvidia-modprobe -c 0 -u",
}
