package nvml

import (
	"os"
	"path"
	"path/filepath"

	"berth/gpu"
)

// graphicsFiles are the files that programs use to find the driver's libraries for OpenGL (EGL), Vulkan and ray
// tracing. They're under /etc or /usr/share, depending on whether the driver came from a distribution package or from
// NVIDIA's installer. Programs in a container look in both.
var graphicsFiles = []string{
	"glvnd/egl_vendor.d/*nvidia*.json", "egl/egl_external_platform.d/*nvidia*.json",
	"vulkan/icd.d/nvidia*.json", "vulkan/implicit_layer.d/nvidia*.json", "nvidia/nvoptix.bin",
}

// addGraphics adds the files and device nodes that programs need for headless rendering. It adds nothing for a MIG
// device (a partition of a GPU), because those can't render.
func (c *containerDevice) addGraphics(info gpu.Info) {
	if isMIGDevice(&info) {
		return
	}

	c.addNode("/dev/nvidia-modeset")
	c.addRenderNodes(info.PCIBusID)

	for _, dir := range []string{"/etc", "/usr/share"} {
		for _, pattern := range graphicsFiles {
			found, _ := filepath.Glob(filepath.Join(c.root, dir, pattern)) // the pattern is valid
			for _, file := range found {
				if _, err := os.Stat(file); err != nil {
					// A removed package left a dangling symlink. Mounting it would keep the container from starting.
					continue
				}
				c.Files = append(c.Files, gpu.DriverFile{
					Source: file,
					Target: path.Join(dir, path.Dir(pattern), path.Base(file)),
				})
			}
		}
	}
}

// addRenderNodes adds one GPU's render nodes from /dev/dri.
func (c *containerDevice) addRenderNodes(pciAddress string) {
	nodes, _ := filepath.Glob(filepath.Join(pciDir(c.root, pciAddress), "drm/renderD*")) // the pattern is valid
	for _, node := range nodes {
		c.addNode("/dev/dri/" + filepath.Base(node))
	}
}
