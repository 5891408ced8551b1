package gpu

// HostPrograms returns the names of programs that a driver may list as computing, although these programs belong to the
// driver or to a desktop, and need little of a GPU.
func HostPrograms() []string {
	return []string{
		"nvidia-cuda-mps-server", "nvidia-persistenced", "nv-hostengine", "dcgm-exporter", // the clients of MPS are listed apart
		"gnome-remote-desktop-daemon", "nxnode.bin", "dcvagent", "sunshine", "rustdesk", // remote desktops encode video
		"soffice.bin",
	}
}
