package gpu

import "testing"

func TestHasMemory(t *testing.T) {
	for memory, want := range map[int64]bool{minMemoryPercent: true, minMemoryPercent - 1: false} {
		info := Info{MemoryMiB: memory}
		if got := info.HasMemory(100); got != want {
			t.Errorf("%d MiB for a request of 100 MiB: %v", memory, got)
		}
	}
}

func TestSizeOnTheDataSheetFits(t *testing.T) {
	for _, c := range []struct {
		name, profile      string
		mib, fits, tooMuch int64
	}{
		{"L40S", "", 46068, 48, 49}, {"T4", "", 15360, 16, 17}, {"T4 with an old driver", "", 15079, 16, 17},
		{"L4", "", 23034, 24, 25}, {"A10", "", 22731, 24, 25}, {"RTX 3090", "", 24576, 24, 25}, {"RTX 2080 Ti", "", 11264, 11, 12},
		{"A100", "", 40960, 40, 42}, {"H100", "", 81559, 80, 83}, {"H100 NVL", "", 95830, 94, 97}, {"H200", "", 143771, 141, 145},
		{"B200", "", 183359, 192, 193}, {"GB10", "", 122506, 128, 129},
		{"at the limit", "", 15074, 16, 17}, {"below the limit", "", 15073, 15, 16},
		{"A100", "1g.10gb", 9728, 10, 11}, {"A100", "1g.5gb+me", 4864, 5, 6}, {"H200", "1g.18gb", 16384, 18, 19},
	} {
		if info := (Info{MemoryMiB: c.mib, Profile: c.profile}); !info.HasMemory(c.fits<<10) || info.HasMemory(c.tooMuch<<10) {
			t.Errorf("%+v", c)
		}
	}
}
