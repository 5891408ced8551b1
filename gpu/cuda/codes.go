package cuda

// Constants from cuda.h. TestAgainstToolkit checks each one against the header by name.
const (
	cudaErrorOutOfMemory                = 2
	cudaErrorDeviceUnavailable          = 46
	cudaErrorNoDevice                   = 100
	cudaErrorInvalidDevice              = 101
	cudaErrorDeviceNotLicensed          = 102
	cudaErrorInvalidImage               = 200
	cudaErrorNoBinaryForGPU             = 209
	cudaErrorECCUncorrectable           = 214
	cudaErrorPeerAccessUnsupported      = 217
	cudaErrorInvalidPTX                 = 218
	cudaErrorJITCompilerNotFound        = 221
	cudaErrorUnsupportedPTXVersion      = 222
	cudaErrorJITCompilationDisabled     = 223
	cudaErrorInvalidSource              = 300
	cudaErrorFileNotFound               = 301
	cudaErrorSharedObjectSymbolNotFound = 302
	cudaErrorSharedObjectInitFailed     = 303
	cudaErrorOperatingSystem            = 304
	cudaErrorLaunchFailed               = 719
	cudaErrorNotPermitted               = 800
	cudaErrorNotSupported               = 801
	cudaErrorSystemNotReady             = 802
	cudaErrorSystemDriverMismatch       = 803
	cudaErrorUnknown                    = 999

	cuDeviceAttributeComputeMode = 20
	cuComputeModeDefault         = 0
)

// harmlessErrors are the codes that don't indicate a faulty GPU, no matter which function returns them. They occur when
// a desktop or the page cache is using the memory, or when a virtual GPU lacks a feature.
var harmlessErrors = []int{cudaErrorOutOfMemory, cudaErrorNotPermitted, cudaErrorNotSupported}

// compilerErrors are the codes that mean that the driver's compiler rejected the test kernel or isn't available.
// Programs with precompiled kernels still work on such a host.
var compilerErrors = []int{
	cudaErrorInvalidImage, cudaErrorNoBinaryForGPU, cudaErrorInvalidPTX, cudaErrorJITCompilerNotFound,
	cudaErrorUnsupportedPTXVersion, cudaErrorJITCompilationDisabled, cudaErrorInvalidSource, cudaErrorFileNotFound,
	cudaErrorSharedObjectSymbolNotFound, cudaErrorSharedObjectInitFailed,
}
