// Package words writes numbers, codes and names of fields as people say them. Each unit has one function here, and all
// messages use these functions. The package imports no other package of berth, so every package may import words. Values
// of flags, which a command must read again, are written by cmd/berth/quantity.
package words

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Size returns MiB with at most one decimal, such as "512 MB" or "1.5 GB". As in the flags of berth, 1 GB is 1024 MB.
func Size(mib int64) string { return sizeWith(mib, 1) }

// Sizes returns two sizes that a message compares. Different sizes get as many decimals as are needed to differ.
func Sizes(a, b int64) (string, string) {
	decimals := 1
	for a != b && decimals < 7 && sizeWith(a, decimals) == sizeWith(b, decimals) {
		decimals++
	}
	return sizeWith(a, decimals), sizeWith(b, decimals)
}

func sizeWith(mib int64, decimals int) string {
	size, unit := float64(mib), "MB"
	for _, next := range []string{"GB", "TB", "PB"} {
		if size >= 1024 {
			size, unit = size/1024, next
		}
	}
	return strings.TrimSuffix(strings.TrimRight(strconv.FormatFloat(size, 'f', decimals, 64), "0"), ".") + " " + unit
}

// Bytes is Size for a number of bytes. Less than 1 MB is rounded up to whole KB.
func Bytes(n int64) string {
	if n < 1<<20 {
		return fmt.Sprintf("%d KB", (n+1023)/1024)
	}
	return Size((n + 1<<19) >> 20)
}

// Count returns a number with a noun whose plural ends in s, such as "1 node" or "2 nodes".
func Count[N int | int64](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// Cores returns thousandths of a core, such as "1 core" or "1.5 cores".
func Cores(milli int64) string { return thousandths(milli, "core") }

// GPUs returns thousandths of a GPU, such as "2 GPUs" or "25 % of a GPU".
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
	return strconv.FormatFloat(float64(milli)/1000, 'f', -1, 64) + " " + noun + "s"
}

// Percent returns thousandths, such as "25 %".
func Percent(milli int64) string {
	return strconv.FormatFloat(float64(milli)/10, 'f', -1, 64) + " %"
}

// Seconds returns a setting without rounding, such as "45 s", "2 h 18 min" or "30 days".
func Seconds(seconds int64) string {
	if seconds < 60 {
		return fmt.Sprintf("%d s", seconds)
	}
	var parts []string
	if seconds >= 48*3600 {
		parts, seconds = append(parts, Count(seconds/86400, "day")), seconds%86400
	}
	for _, unit := range []struct {
		seconds int64
		name    string
	}{{3600, "h"}, {60, "min"}, {1, "s"}} {
		if seconds >= unit.seconds {
			parts, seconds = append(parts, fmt.Sprintf("%d %s", seconds/unit.seconds, unit.name)), seconds%unit.seconds
		}
	}
	return strings.Join(parts, " ")
}

// Duration returns a measured time in at most two units, such as "1.5 s", "3 min 20 s" or "2 h 18 min".
func Duration(d time.Duration) string {
	switch {
	case d < 10*time.Second:
		return strconv.FormatFloat(d.Round(100*time.Millisecond).Seconds(), 'g', 2, 64) + " s"
	case d >= 48*time.Hour:
		d = d.Round(time.Hour)
	case d >= time.Hour:
		d = d.Round(time.Minute)
	}
	return Seconds(int64(d.Round(time.Second) / time.Second))
}

// Money returns micro-USD rounded to cents, such as "$1,250.50". An amount below one cent isn't rounded.
func Money(micro int64) string {
	const cent = 10_000
	if micro >= cent {
		micro = (micro-cent/2)/cent*cent + cent
	}
	return ExactMoney(micro)
}

// ExactMoney returns micro-USD with two to six decimals, such as "$0.125". ExactMoney is for prices and limits that
// somebody has set, and for amounts that a message compares with such a value.
func ExactMoney(micro int64) string {
	digits, isNegative := strings.CutPrefix(fmt.Sprintf("%+08d", micro), "-")
	digits = strings.TrimPrefix(digits, "+")
	whole, decimals := digits[:len(digits)-6], digits[len(digits)-6:]
	for i := len(whole) - 3; i > 0; i -= 3 {
		whole = whole[:i] + "," + whole[i:]
	}
	text := "$" + whole + "." + decimals[:2] + strings.TrimRight(decimals[2:], "0")
	if isNegative {
		return "-" + text
	}
	return text
}

// BitRate returns the speed of a network, such as "940 Mbit/s" or "2.5 Gbit/s".
func BitRate(bitsPerSecond int64) string {
	value, unit := float64(bitsPerSecond)/1e6, " Mbit/s"
	if value >= 1000 {
		value, unit = value/1000, " Gbit/s"
	}
	return strings.TrimSuffix(fmt.Sprintf("%.1f", value), ".0") + unit
}
