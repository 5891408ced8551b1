package quantity

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// maxDays keeps a duration within the range of time.Duration.
const maxDays = 36500

// ParseDuration is time.ParseDuration with days, and without negative durations.
func ParseDuration(text string) (time.Duration, error) {
	span, err := time.ParseDuration(text)
	if number, ok := strings.CutSuffix(text, "d"); ok {
		var days int
		days, err = strconv.Atoi(number)
		span = time.Duration(days) * 24 * time.Hour
		if days > maxDays {
			err = strconv.ErrRange
		}
	}
	if err != nil || span < 0 {
		return 0, fmt.Errorf("%q is not a duration: use a value such as 90s, 8h or 7d", text)
	}
	return span, nil
}

// parseSeconds reads a duration and returns it in seconds, rounded up.
func parseSeconds(text string) (int64, error) {
	span, err := ParseDuration(text)
	return int64((span + time.Second - 1) / time.Second), err
}
