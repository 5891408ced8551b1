package model

import (
	"testing"
	"time"
)

// The owner of an idle run is warned after a minute at the earliest, however the settings are combined.
func TestIdleWarning(t *testing.T) {
	const minute = 60
	for _, c := range []struct {
		timeout, warn int64
		want          time.Duration // between the warning and the stop
	}{
		{60 * minute, 0, 10 * time.Minute}, {20 * minute, 0, 10 * time.Minute}, {10 * minute, 0, 5 * time.Minute},
		{DefaultIdleTimeout, 0, time.Hour},
		{60 * minute, 30 * minute, 30 * time.Minute}, {60 * minute, 59 * minute, 59 * time.Minute},
		{60 * minute, 60 * minute, 59 * time.Minute}, {5 * minute, MaxIdleTimeout, 4 * time.Minute},
	} {
		s := RunSpec{IdleTimeout: c.timeout, IdleWarn: c.warn}
		if got, after := s.IdleWarningTime(), s.IdleWarningAfter(); got != c.want || after+got != time.Duration(c.timeout)*time.Second {
			t.Errorf("idle timeout %d s, warning %d s: warned after %s, stopped %s later; want %s", c.timeout, c.warn, after, got, c.want)
		}
	}
}
