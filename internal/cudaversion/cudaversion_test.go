package cudaversion

import "testing"

func TestNewest(t *testing.T) {
	for name, test := range map[string]struct {
		driver, image, noCompat string
		hasCompat               bool
		want                    int
	}{
		"no GPU":                  {"", "13.0.1", "", true, 0},
		"older image":             {"12", "11.8", "", true, 12},
		"compatibility libraries": {"12", "13.0.1", "", true, 13},
		"image without them":      {"12", "13.0.1", "", false, 12},
		"consumer GPU":            {"12", "13.0.1", "1", true, 12},
	} {
		env := map[string]string{
			DriverVariable:   test.driver,
			"CUDA_VERSION":   test.image,
			NoCompatVariable: test.noCompat,
		}
		got := Newest(func(name string) string { return env[name] }, func(string) bool { return test.hasCompat })
		if got != test.want {
			t.Errorf("%s: got %d, want %d", name, got, test.want)
		}
	}
}
