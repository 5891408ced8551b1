package cuda

// remedies has advice for operators by the error of CUDA.
var remedies = map[int]string{
	cudaErrorOutOfMemory:       "too little memory is free: nvidia-smi shows which processes use the GPU",
	cudaErrorDeviceUnavailable: "another process uses the GPU exclusively, or its compute mode is \"prohibited\": set the mode to default (nvidia-smi -c 0)",
	cudaErrorNoDevice:          "the container can't open the device nodes: check /dev/nvidia* on the node, and run nvidia-modprobe -c 0 -u",
	cudaErrorInvalidDevice:     "the container can't open the GPU: restart berthd on the node",
	cudaErrorDeviceNotLicensed: "the virtual GPU has no license: check the service nvidia-gridd",
	cudaErrorECCUncorrectable: "its memory has an uncorrectable error: " +
		"reset the GPU with berth admin device repair GPU, and replace the GPU if the error returns",
	cudaErrorJITCompilerNotFound:   "libnvidia-ptxjitcompiler is missing on the node: install all libraries of the driver",
	cudaErrorUnsupportedPTXVersion: "the driver doesn't know the version of the test's code: install a driver from 2018 or later",
	cudaErrorLaunchFailed:          "look for \"NVRM\" in the kernel log of the node, and reset the GPU with berth admin device repair GPU",
	cudaErrorSystemNotReady:        "start the fabric manager of the node (systemctl enable --now nvidia-fabricmanager); its version must be that of the driver",
	cudaErrorSystemDriverMismatch:  "the libraries and the kernel module of the driver have different versions: reboot the node",
	cudaErrorUnknown:               "check that /dev/nvidia-uvm exists on the node (nvidia-modprobe -c 0 -u), and look for \"NVRM\" in the kernel log",
}
