package main

import (
	"fmt"
	"slices"

	"berth/internal/words"
)

// unit is what a row's samples count.
type unit int

const (
	seconds unit = iota
	pieces
	perSecond
	byteCount
	bytesPerDay
)

func (u unit) higherIsBetter() bool { return u == perSecond }

// format returns the median of some samples, with the unit.
func (u unit) format(s samples) string {
	if len(s) == 0 {
		return "unavailable"
	}

	value := s.median()
	switch u {
	case pieces:
		return fmt.Sprint(value)
	case perSecond:
		return fmt.Sprintf("%.0f/s", value)
	case byteCount:
		return words.Bytes(int64(value))
	case bytesPerDay:
		return words.Bytes(int64(value)) + "/day"
	default:
		return formatSeconds(value)
	}
}

func formatSeconds(value float64) string {
	const roundsToOneSecond = 0.9995
	if value < roundsToOneSecond {
		return fmt.Sprintf("%.0f ms", value*1000)
	}
	return fmt.Sprintf("%.3g s", value)
}

// samples are repeated measurements in a row's unit.
type samples []float64

// median requires at least one sample.
func (s samples) median() float64 {
	sorted := slices.Sorted(slices.Values(s))
	lower := sorted[(len(s)-1)/2]
	upper := sorted[len(s)/2]
	return (lower + upper) / 2
}
