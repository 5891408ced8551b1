package nvml

import (
	"os"
	"path"
	"path/filepath"

	"berth/gpu"
)

// graphicsFiles are the files with which programs find the driver's libraries for OpenGL (EGL), Vulkan and ray
// tracing. Packages of distributions and NVIDIA's installer use different directories below /etc and /usr/share. The
// programs of a container look in both.
var graphicsFiles = []string{
	"glvnd/egl_vendor.d/*nvidia*.json", "egl/egl_external_platform.d/*nvidia*.json",
	"vulkan/icd.d/nvidia*.json", "vulkan/implicit_layer.d/nvidia*.json", "nvidia/nvoptix.bin",
}

// addGraphics adds the files and the device nodes with which programs draw on a GPU without a screen. MIG devices can't
// draw.
func (c *containerDevice) addGraphics(info gpu.Info) {
	if info.Parent != "" {
		return
	}

	c.addNode("/dev/nvidia-modeset")
	c.addRenderNodes(info.PCIBusID)
	for _, dir := range []string{"/etc", "/usr/share"} {
		for _, pattern := range graphicsFiles {
			found, _ := filepath.Glob(filepath.Join(c.root, dir, pattern)) // the pattern is valid
			for _, file := range found {
				if _, err := os.Stat(file); err != nil {
					continue // a dangling symlink of a removed package; a container with this mount couldn't start
				}
				c.Files = append(c.Files, gpu.DriverFile{
					Source: file,
					Target: path.Join(dir, path.Dir(pattern), path.Base(file)),
				})
			}
		}
	}
}

// addRenderNodes adds the device nodes in /dev/dri with which programs draw on a single GPU.
func (c *containerDevice) addRenderNodes(pciAddress string) {
	nodes, _ := filepath.Glob(filepath.Join(pciDir(c.root, pciAddress), "drm/renderD*")) // the pattern is valid
	for _, node := range nodes {
		c.addNode("/dev/dri/" + filepath.Base(node))
	}
}
