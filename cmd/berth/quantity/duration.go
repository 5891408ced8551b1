package quantity

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// maxDays keeps a duration within the range of time.Duration.
const maxDays = 36500

// ParseDuration is time.ParseDuration with days ("7d", "2d12h") and without negative durations.
func ParseDuration(text string) (time.Duration, error) {
	days, rest, hasDays := strings.Cut(text, "d")
	if !hasDays {
		days, rest = "0", text
	} else if rest == "" {
		rest = "0s"
	}
	n, daysErr := strconv.Atoi(days)
	span, err := time.ParseDuration(rest)
	total := time.Duration(n)*24*time.Hour + span
	if daysErr != nil || err != nil || n < 0 || n > maxDays || span < 0 || total < 0 {
		return 0, fmt.Errorf("invalid duration %q (expected e.g. 90s, 8h or 7d)", text)
	}
	return total, nil
}

// parseSeconds reads a duration and returns it in seconds, rounded up.
func parseSeconds(text string) (int64, error) {
	span, err := ParseDuration(text)
	return int64((span + time.Second - 1) / time.Second), err
}
