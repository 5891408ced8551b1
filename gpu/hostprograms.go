package gpu

// HostPrograms returns the names of programs that berth tolerates on a GPU alongside users' containers. The driver may
// list them as compute processes, but they're part of the driver or a desktop, and barely use the GPU.
func HostPrograms() []string {
	return []string{
		// NVIDIA's own daemons. Programs that use the GPU through the MPS server are listed as separate processes.
		"nvidia-cuda-mps-server", "nvidia-persistenced", "nv-hostengine", "dcgm-exporter",
		// Remote desktops, which use the GPU to encode video.
		"gnome-remote-desktop-daemon", "nxnode.bin", "dcvagent", "sunshine", "rustdesk",
		// LibreOffice.
		"soffice.bin",
	}
}
