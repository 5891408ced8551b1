package agent

// Reasons that the agent reports with the phase of a run. Reasons that other packages act on are in model.
const (
	reasonPulling  = "pulling_image"
	reasonStarting = "starting"
	reasonRunning  = "running"
	reasonStopped  = "stopped"

	reasonAwaitingProbe   = "waiting_for_probe"
	reasonNotReady        = "not_ready"
	reasonInUse           = "in_use" // another run or task still uses the volume or the ports
	reasonDeleting        = "deleting_files"
	reasonPortMoved       = "port_moved" // another program has taken the old host port
	reasonNoSpace         = "no_space"
	reasonImageInvalid    = "image_invalid"
	reasonNoShare         = "share_unavailable" // a shared directory of the node can't be used
	reasonUploadFailed    = "upload_failed"
	reasonUpload          = "copying_upload"
	reasonInputs          = "copying_inputs"
	reasonVolumeCorrupt   = "volume_corrupt"
	reasonNoPort          = "no_port"
	reasonNoAddress       = "no_address"
	reasonStaleEpoch      = "stale_epoch"
	reasonDisplaced       = "displaced" // the node has a container of this run from before a restore
	reasonDeviceBusy      = "device_busy"
	reasonRuntimeDown     = "runtime_unavailable"
	reasonRuntimeInsecure = "runtime_insecure"
	reasonGPUDown         = "gpu_unavailable"
	reasonGPUStarting     = "gpu_starting"
	reasonUnkillable      = "unkillable"
	reasonTermFailed      = "term_failed"
	reasonKilled          = "killed"
	reasonContainerLeft   = "container_left" // the processes have ended, but the container can't be deleted
	reasonAwaitingTest    = "waiting_for_gpu_test"
	reasonAwaitingLease   = "waiting_for_lease"
	reasonNoGuard         = "guard_unavailable" // the guard is the process that ends runs at their deadline
)
