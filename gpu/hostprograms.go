package gpu

// HostPrograms returns the names of programs that a driver may list as compute processes, even though they're part of
// the driver or a desktop and barely use the GPU.
func HostPrograms() []string {
	return []string{
		// NVIDIA's own daemons. The driver lists the clients of the MPS server separately.
		"nvidia-cuda-mps-server", "nvidia-persistenced", "nv-hostengine", "dcgm-exporter",
		// Remote desktops, which use the GPU to encode video.
		"gnome-remote-desktop-daemon", "nxnode.bin", "dcvagent", "sunshine", "rustdesk",
		// LibreOffice.
		"soffice.bin",
	}
}
