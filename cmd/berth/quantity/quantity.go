// Package quantity parses and formats sizes, numbers of cores, amounts of money and durations, and
// has flag values for them.
package quantity

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"berth/model"
)

// mibPer maps a unit to its size in MiB. GB and GiB are equal: in berth a gigabyte has 1024 MiB.
var mibPer = map[string]int64{
	"": 1, "M": 1, "MB": 1, "MI": 1, "MIB": 1,
	"G": 1 << 10, "GB": 1 << 10, "GI": 1 << 10, "GIB": 1 << 10,
	"T": 1 << 20, "TB": 1 << 20, "TI": 1 << 20, "TIB": 1 << 20,
}

// parseSize reads a size such as "512MiB", "16GB" or "1.5GiB". A number without a unit is in MiB.
// Fractions of a MiB are rounded up.
func parseSize(text string) (mib int64, err error) {
	text = strings.TrimSpace(text)
	unitAt := strings.IndexFunc(text, func(c rune) bool { return c != '.' && (c < '0' || c > '9') })
	if unitAt < 0 {
		unitAt = len(text)
	}
	number, err := strconv.ParseFloat(text[:unitAt], 64)
	per, known := mibPer[strings.ToUpper(strings.TrimSpace(text[unitAt:]))]
	if err != nil || !known {
		return 0, fmt.Errorf("%q is not a size: use a number with MiB, GiB or TiB, such as 512MiB", text)
	}
	size := math.Ceil(number * float64(per))
	if size > model.MaxStorageMiB {
		return 0, fmt.Errorf("%q exceeds the maximum of %s", text, FormatSize(model.MaxStorageMiB))
	}
	return int64(size), nil
}

// FormatSize writes a size in the largest unit that needs no fraction, so that parseSize returns
// the same number.
func FormatSize(mib int64) string {
	name, per := unitOf(mib)
	return fmt.Sprintf("%d%s", mib/per, name)
}

// unitOf returns the largest unit that needs no fraction for a size, and the MiB of this unit.
func unitOf(mib int64) (name string, per int64) {
	switch {
	case mib != 0 && mib%(1<<20) == 0:
		return "TiB", 1 << 20
	case mib != 0 && mib%(1<<10) == 0:
		return "GiB", 1 << 10
	}
	return "MiB", 1
}

// FormatPart writes a part of a size in the unit of the whole, rounded down to one decimal, such as
// 15.5/16GiB.
func FormatPart(mib, whole int64) string {
	_, per := unitOf(whole)
	return strconv.FormatFloat(float64(mib*10/per)/10, 'f', -1, 64) + "/" + FormatSize(whole)
}

// FormatBytes writes a number of bytes with at most one decimal.
func FormatBytes(n int64) string {
	size, unit := float64(n), "B"
	for _, next := range []string{"KiB", "MiB", "GiB", "TiB"} {
		if size < 1024 {
			break
		}
		size, unit = size/1024, next
	}
	return strings.TrimSuffix(strconv.FormatFloat(size, 'f', 1, 64), ".0") + unit
}

// parseCores reads a number of cores such as "1.5", or thousandths of a core such as "500m", and
// returns thousandths of a core.
func parseCores(text string) (milli int64, err error) {
	text = strings.TrimSpace(text)
	if thousandths, ok := strings.CutSuffix(text, "m"); ok {
		n, err := strconv.ParseUint(thousandths, 10, 31)
		if err != nil {
			return 0, notCores(text)
		}
		return int64(n), nil
	}
	whole, part, _ := strings.Cut(text, ".")
	cores, err := strconv.ParseUint(whole, 10, 31)
	if len(part) > 3 || err != nil {
		return 0, notCores(text)
	}
	thousandths, err := strconv.ParseUint((part + "000")[:3], 10, 16)
	if err != nil {
		return 0, notCores(text)
	}
	return int64(cores)*1000 + int64(thousandths), nil
}

func notCores(text string) error {
	return fmt.Errorf("%q is not a number of cores: use a value such as 2 or 1.5, with at most three decimals", text)
}

// FormatCores writes thousandths of a core as a number of cores.
func FormatCores(milli int64) string {
	return strconv.FormatFloat(float64(milli)/1000, 'f', -1, 64)
}

// parseGPUShare reads a fraction of one GPU such as "25%", and returns thousandths of a GPU.
func parseGPUShare(text string) (milli int64, err error) {
	percent, err := strconv.Atoi(strings.TrimSuffix(text, "%"))
	if err != nil || !strings.HasSuffix(text, "%") || percent < 1 || percent > 100 {
		return 0, fmt.Errorf("%q is not a share of a GPU: use 1%% to 100%%, such as 25%%", text)
	}
	return int64(10 * percent), nil
}

// Pluralize returns the number with the noun in singular or plural.
func Pluralize(n int, what string) string {
	if n != 1 {
		what += "s"
	}
	return fmt.Sprintf("%d %s", n, what)
}
