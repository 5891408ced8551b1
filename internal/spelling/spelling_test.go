package spelling

import "testing"

func TestNearest(t *testing.T) {
	known := []string{"env", "gpu_count", "gpu_type", "name"}
	for name, want := range map[string]string{
		"gpuCount": "gpu_count", "GPU Type": "gpu_type", "gpu_cuont": "gpu_count", "environment": "env", "namee": "name", "image": "", "x": "", "": "",
	} {
		if got := Nearest(name, known); got != want {
			t.Errorf("%q: %q, want %q", name, got, want)
		}
	}
}
