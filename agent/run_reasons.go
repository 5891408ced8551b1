package agent

// A reason is a short code that the agent reports along with a run's phase, to say what the run is doing or what went
// wrong. The reasons that other packages act on are defined in package model.
const (
	reasonPulling  = "pulling_image"
	reasonStarting = "starting"
	reasonRunning  = "running"
	reasonStopped  = "stopped"

	reasonAwaitingProbe   = "waiting_for_probe"
	reasonNotReady        = "not_ready" // the readiness probe timed out
	reasonInUse           = "in_use"    // another run or task still uses the volume or the ports
	reasonDeleting        = "deleting_files"
	reasonPortMoved       = "port_moved" // another process has taken the old host port
	reasonNoSpace         = "no_space"
	reasonImageInvalid    = "image_invalid"
	reasonNoShare         = "share_unavailable" // one of the node's shared directories can't be used
	reasonUploadFailed    = "upload_failed"
	reasonUpload          = "copying_upload"
	reasonInputs          = "copying_inputs"
	reasonVolumeCorrupt   = "volume_corrupt"
	reasonNoPort          = "no_port"
	reasonNoAddress       = "no_address"
	reasonStaleEpoch      = "stale_epoch" // one of the run's devices has since been assigned to a later run
	reasonDisplaced       = "displaced"   // the run still has a container from before a cluster restore
	reasonDeviceBusy      = "device_busy"
	reasonRuntimeDown     = "runtime_unavailable"
	reasonRuntimeInsecure = "runtime_insecure"
	reasonGPUDown         = "gpu_unavailable"
	reasonGPUStarting     = "gpu_starting"
	reasonUnkillable      = "unkillable"
	reasonTermFailed      = "term_failed"
	reasonKilled          = "killed"
	reasonContainerLeft   = "container_left" // the processes have exited, but the container can't be deleted
	reasonAwaitingTest    = "waiting_for_gpu_test"
	reasonAwaitingLease   = "waiting_for_lease" // the cluster hasn't granted the run any running time yet
	reasonNoGuard         = "guard_unavailable" // berth-guard, which enforces deadlines, isn't responding
)
