package quantity

import (
	"strconv"
	"testing"

	"pgregory.net/rapid"

	"berth/internal/words"
	"berth/model"
)

func TestParseSize(t *testing.T) {
	for text, want := range map[string]int64{
		"512MiB": 512, "512 mib": 512, "512m": 512, "1GB": 1024, "1GiB": 1024, "16g": 16384, "4Gi": 4096, "256Mi": 256,
		"1.5GiB": 1536, "0.1GiB": 103, "1TiB": 1 << 20, "2TB": 2 << 20, "0": 0, ".5GiB": 512,
	} {
		if got, err := parseSize(text); err != nil || got != want {
			t.Errorf("parseSize(%q) = %d, %v, want %d", text, got, err, want)
		}
	}
	for _, text := range []string{"", "512", "0.5", "GiB", "-1GiB", "1e3", "1.2.3GiB", "1KiB", "1 000", "0x10", "Inf", "NaN", "99999999TiB", "1GiBs"} {
		if got, err := parseSize(text); err == nil {
			t.Errorf("parseSize(%q) = %d, want an error", text, got)
		}
	}
}

func TestSizesComeBack(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		mib := rapid.Int64Range(0, model.MaxStorageMiB).Draw(t, "mib")
		if got, err := parseSize(words.FlagSize(mib)); err != nil || got != mib {
			t.Fatalf("%d MiB is written %s and read as %d, %v", mib, words.FlagSize(mib), got, err)
		}
	})
}

func TestParseCores(t *testing.T) {
	for text, want := range map[string]int64{"1": 1000, "1.5": 1500, "0.25": 250, "2.125": 2125, "0": 0, "3.": 3000, "500m": 500} {
		if got, err := parseCores(text); err != nil || got != want {
			t.Errorf("parseCores(%q) = %d, %v, want %d", text, got, err, want)
		}
	}
	for _, text := range []string{"", ".", "-1", "1.0005", "1.5.1", "1e3", "0.5m", "-5m", "1.-5", "1.+5", "99999999999"} {
		if got, err := parseCores(text); err == nil {
			t.Errorf("parseCores(%q) = %d, want an error", text, got)
		}
	}
}

func TestGPUFractions(t *testing.T) {
	for text, want := range map[string]int{"1%": 10, "25%": 250, "100%": 1000} {
		var milli *int
		if err := NumberFlag(&milli, "percent").Set(text); err != nil || milli == nil || *milli != want {
			t.Errorf("%q: %v, %v, want %d", text, milli, err, want)
		}
	}
	for _, text := range []string{"", "%", "0%", "101%", "50", "0.5", "-5%", "5.5%", "5%%"} {
		var milli *int
		if err := NumberFlag(&milli, "percent").Set(text); err == nil || milli != nil {
			t.Errorf("%q was accepted as %d", text, *milli)
		}
	}
}

func TestCoresComeBack(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		milli := rapid.Int64Range(0, model.MaxCPUMilli).Draw(t, "milli")
		if got, err := parseCores(words.Milli(milli)); err != nil || got != milli {
			t.Fatalf("%d thousandths are written %s and read as %d, %v", milli, words.Milli(milli), got, err)
		}
	})
}

func TestLargestSize(t *testing.T) {
	for mib, valid := range map[int64]bool{model.MaxStorageMiB: true, model.MaxStorageMiB + 1: false} {
		if _, err := parseSize(strconv.FormatInt(mib, 10) + "MiB"); (err == nil) != valid {
			t.Errorf("%d MiB: %v", mib, err)
		}
	}
}
