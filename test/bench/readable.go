package main

import (
	"math"
	"strconv"
	"strings"
)

// This file formats numbers for the page and for labels. The printed table and the JSON file keep plain numbers in fixed
// units, because programs read them.

var microsecondsPer = map[string]float64{"µs": 1, "ms": 1e3, "s": 1e6}

// quantity formats a value with its unit. A time gets the largest unit in which it's at least 1.
func quantity(value float64, unit string) string {
	if factor, isTime := microsecondsPer[unit]; isTime && value != 0 {
		micros := threeDigits(value * factor)
		for _, unit = range []string{"s", "ms", "µs"} {
			if value = micros / microsecondsPer[unit]; math.Abs(value) >= 1 {
				break
			}
		}
	}
	if unit == "/s" || unit == "×" || strings.HasPrefix(unit, "%") {
		return readable(value) + unit
	}
	return readable(value) + " " + unit
}

func threeDigits(v float64) float64 {
	if v == 0 {
		return 0
	}
	scale := math.Pow(10, 2-math.Floor(math.Log10(math.Abs(v))))
	return math.Round(rounded(v*scale)) / scale // the inner rounding keeps 94.65 from being read as 94.6499…
}

// readable formats a number with three significant digits and thousands separators.
func readable(v float64) string {
	if v = threeDigits(v); v >= 1000 {
		return count(int(math.Round(v)))
	}
	return number(v)
}

// count formats a whole number with thousands separators.
func count(n int) string {
	digits := strconv.Itoa(n)
	for at := len(digits) - 3; at > 0; at -= 3 {
		digits = digits[:at] + "," + digits[at:]
	}
	return digits
}

func clientCount(n int) string {
	if n == 1 {
		return "1 client"
	}
	return count(n) + " clients"
}

func baselineCell(r result) string {
	if r.Baseline == nil {
		return ""
	}
	return quantity(*r.Baseline, r.Unit)
}

func ratioCell(r result) string {
	switch {
	case r.Ratio == nil:
		return ""
	case *r.Ratio < 0.01:
		return "< 0.01"
	}
	return readable(*r.Ratio)
}

// goalCell adds the unit to a goal that applies to the result.
func goalCell(r result) string {
	if bound, err := strconv.ParseFloat(strings.TrimPrefix(r.Goal, "≤ "), 64); err == nil {
		return "≤ " + quantity(bound, r.Unit)
	}
	return r.Goal
}
