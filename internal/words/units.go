// Package words formats numbers, times, codes and field names for display. Every message and table uses it, so each
// unit looks the same everywhere. web/src/format.ts is its counterpart in the web UI, and testdata/units.json holds the
// strings that both must agree on. The package reads no clock and imports nothing else from berth.
package words

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// Size formats a size in MiB with at most one decimal, such as "512 MiB" or "1.5 GiB".
func Size(mib int64) string { return sizeWith(mib, 1) }

// Sizes formats two sizes that a message compares, adding decimals as needed to make different sizes look different.
func Sizes(a, b int64) (string, string) {
	const maxDecimals = 7
	decimals := 1
	for a != b && decimals < maxDecimals && sizeWith(a, decimals) == sizeWith(b, decimals) {
		decimals++
	}
	return sizeWith(a, decimals), sizeWith(b, decimals)
}

func sizeWith(mib int64, decimals int) string {
	unit, bytes := unitOf(float64(mib) * bytesPerMiB)
	return rounded(float64(mib)*bytesPerMiB/bytes, decimals) + " " + unit
}

// Bytes is like Size, but takes bytes. It returns strings such as "12 B" or "1.5 KiB".
func Bytes[N int | int64 | uint64](n N) string {
	unit, bytes := unitOf(float64(n))
	return rounded(float64(n)/bytes, 1) + " " + unit
}

// PartOfSize formats two sizes in MiB for a table, both in the unit of whole, such as "15.5/16 GiB". It doesn't use TiB
// below 10 TiB, so that 40 GiB of free memory isn't shown as "0/1 TiB".
func PartOfSize(part, whole int64) string {
	const tenTiB = 10 << 20 // in MiB
	unit, bytes := unitOf(float64(whole) * bytesPerMiB)
	if unit == "TiB" && whole < tenTiB {
		unit = "GiB"
		bytes = 1 << 30
	}

	inUnit := func(mib int64) string { return rounded(float64(mib)*bytesPerMiB/bytes, 1) }
	return inUnit(part) + "/" + inUnit(whole) + " " + unit
}

const bytesPerMiB = 1 << 20

// unitOf returns the largest unit that doesn't exceed size bytes, and the number of bytes in that unit.
func unitOf(size float64) (unit string, bytes float64) {
	unit = "B"
	bytes = 1
	for _, next := range []string{"KiB", "MiB", "GiB", "TiB", "PiB"} {
		if math.Abs(size) >= 1024*bytes {
			unit = next
			bytes *= 1024
		}
	}
	return unit, bytes
}

// rounded formats x with at most the given number of decimals.
func rounded(x float64, decimals int) string {
	scale := math.Pow10(decimals)
	return strconv.FormatFloat(math.Round(x*scale)/scale, 'f', -1, 64)
}

// Number formats a number without a unit.
func Number(n int64) string { return strconv.FormatInt(n, 10) }

// Count formats a number with a noun whose plural adds an s, such as "1 node" or "2 nodes".
func Count[N int | int64](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// Cores formats thousandths of a CPU, such as "1 CPU" or "1.5 CPUs".
func Cores(milli int64) string { return thousandths(milli, "CPU") }

// GPUs formats thousandths of a GPU, such as "2 GPUs" or "25% of a GPU".
func GPUs(milli int64) string {
	if milli > 0 && milli < 1000 {
		return Percent(milli) + " of a GPU"
	}
	return thousandths(milli, "GPU")
}

func thousandths(milli int64, noun string) string {
	if milli%1000 == 0 {
		return Count(milli/1000, noun)
	}
	return Milli(milli) + " " + noun + "s"
}

// Milli formats thousandths as a number without a unit, such as "1.5".
func Milli(milli int64) string { return rounded(float64(milli)/1000, 3) }

// Percent formats thousandths as a percentage: 250 is "25%".
func Percent(milli int64) string {
	return strconv.FormatFloat(float64(milli)/10, 'f', -1, 64) + "%"
}

// Seconds formats a duration without rounding, such as "45s", "2h18m" or "30d". Flags accept the same notation.
func Seconds(seconds int64) string {
	const (
		minute = 60
		hour   = 60 * minute
		day    = 24 * hour
	)
	if seconds < minute {
		return fmt.Sprintf("%ds", seconds)
	}

	var text string
	if seconds >= 2*day {
		text = fmt.Sprintf("%dd", seconds/day)
		seconds %= day
	}

	units := []struct {
		seconds int64
		name    string
	}{{hour, "h"}, {minute, "m"}, {1, "s"}}
	for _, unit := range units {
		if seconds >= unit.seconds {
			text = fmt.Sprintf("%s%d%s", text, seconds/unit.seconds, unit.name)
			seconds %= unit.seconds
		}
	}
	return text
}

// Duration formats an elapsed time in at most two units, such as "1.5s", "3m20s" or "2h18m".
func Duration(d time.Duration) string {
	switch {
	case d < 0:
		return "-" + Duration(d.Abs())
	case d > 0 && d < 100*time.Millisecond:
		return rounded(d.Seconds()*1000, 1) + "ms"
	case d < 10*time.Second:
		return strconv.FormatFloat(d.Round(100*time.Millisecond).Seconds(), 'g', 2, 64) + "s"
	case d >= 48*time.Hour:
		d = d.Round(time.Hour)
	case d >= time.Hour:
		d = d.Round(time.Minute)
	}
	return Seconds(int64(d.Round(time.Second) / time.Second))
}

// Millis is like Duration, but takes milliseconds.
func Millis(ms int64) string { return Duration(time.Duration(ms) * time.Millisecond) }

// RoughDuration formats a duration in one unit, such as "90s" or "3h", for ages and remaining times in tables.
func RoughDuration(d time.Duration) string {
	const day = 24 * time.Hour
	d = max(d, 0)
	switch {
	case d < 100*time.Second:
		return fmt.Sprintf("%ds", d.Round(time.Second)/time.Second)
	case d < 100*time.Minute:
		return fmt.Sprintf("%dm", d.Round(time.Minute)/time.Minute)
	case d < 2*day:
		return fmt.Sprintf("%dh", d.Round(time.Hour)/time.Hour)
	}
	return fmt.Sprintf("%dd", d.Round(day)/day)
}

// Hours formats a total time in milliseconds, such as "2h18m" or "1250h". It never uses days, because prices are
// hourly.
func Hours(ms int64) string {
	const hour = 3_600_000
	if ms < 10*hour {
		return Millis(ms)
	}
	return fmt.Sprintf("%dh", (ms+hour/2)/hour)
}

// Money formats micro-USD rounded to cents, such as "$1,250.50". An amount below one cent keeps two significant digits,
// as in "$0.0047".
func Money(micro int64) string {
	// An amount of at least from micro-USD is rounded to a multiple of size.
	steps := []struct{ from, size int64 }{
		{from: 10_000, size: 10_000},
		{from: 1000, size: 100},
		{from: 100, size: 10},
	}
	for _, step := range steps {
		if micro >= step.from {
			// Round half up. Adding half a step before dividing could overflow, so subtract half a step instead, and
			// add a whole step afterward.
			oneStepLess := (micro - step.size/2) / step.size * step.size
			return ExactMoney(oneStepLess + step.size)
		}
	}
	return ExactMoney(micro)
}

// ExactMoney formats micro-USD with two to six decimals, such as "$0.125". Use it for prices and limits that someone
// has set, and for amounts that a message compares with them.
func ExactMoney(micro int64) string {
	// Pad with zeros so that there's at least one digit before the six decimals.
	digits, isNegative := strings.CutPrefix(fmt.Sprintf("%+08d", micro), "-")
	digits = strings.TrimPrefix(digits, "+")
	whole := digits[:len(digits)-6]
	decimals := digits[len(digits)-6:]

	// Insert the thousands separators.
	for i := len(whole) - 3; i > 0; i -= 3 {
		whole = whole[:i] + "," + whole[i:]
	}

	text := "$" + whole + "." + decimals[:2] + strings.TrimRight(decimals[2:], "0")
	if isNegative {
		return "-" + text
	}
	return text
}

// BitRate formats a network speed, such as "940 Mbit/s" or "2.5 Gbit/s".
func BitRate(bitsPerSecond int64) string {
	value := float64(bitsPerSecond) / 1e6
	unit := " Mbit/s"
	if value >= 1000 {
		value /= 1000
		unit = " Gbit/s"
	}
	return strings.TrimSuffix(fmt.Sprintf("%.1f", value), ".0") + unit
}
