package quantity

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// maxDays keeps a duration within the range of time.Duration.
const maxDays = 36500

// ParseDuration is like time.ParseDuration, but accepts days ("7d", "2d12h") and rejects signs.
func ParseDuration(text string) (time.Duration, error) {
	if err := RejectPlus(text); err != nil {
		return 0, err
	}

	days, rest, hasDays := strings.Cut(text, "d")
	if !hasDays {
		days = "0"
		rest = text
	} else if rest == "" {
		rest = "0s"
	}

	invalid := fmt.Errorf("invalid duration %q (expected e.g. 90s, 8h or 7d)", text)
	dayCount, err := strconv.Atoi(days)
	if err != nil || dayCount < 0 || dayCount > maxDays {
		return 0, invalid
	}
	span, err := time.ParseDuration(rest)
	if err != nil || span < 0 {
		return 0, invalid
	}

	total := time.Duration(dayCount)*24*time.Hour + span
	if total < 0 { // the sum overflowed
		return 0, invalid
	}
	return total, nil
}

// RejectPlus returns an error for a duration such as +14h. Slurm users would expect that to extend the current value,
// which berth doesn't support.
func RejectPlus(text string) error {
	if strings.HasPrefix(text, "+") {
		return fmt.Errorf("can't add %s to the current value (pass the total duration, without the +)", text[1:])
	}
	return nil
}

// parseSeconds parses a duration and returns it in seconds, rounded up.
func parseSeconds(text string) (int64, error) {
	span, err := ParseDuration(text)
	if err != nil {
		return 0, err
	}
	return int64((span + time.Second - 1) / time.Second), nil
}
