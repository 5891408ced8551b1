package model

import (
	"testing"
	"time"
)

func TestIdleWarning(t *testing.T) {
	const minute = 60
	for _, c := range []struct {
		timeout int64
		want    time.Duration // between the warning and the stop
	}{
		{60 * minute, 10 * time.Minute}, {20 * minute, 10 * time.Minute}, {10 * minute, 5 * time.Minute},
		{DefaultIdleTimeout, time.Hour},
	} {
		s := RunSpec{IdleTimeout: c.timeout}
		if got, after := s.IdleWarningTime(), s.IdleWarningAfter(); got != c.want || after+got != time.Duration(c.timeout)*time.Second {
			t.Errorf("idle timeout %d s: warned after %s, stopped %s later; want %s", c.timeout, after, got, c.want)
		}
	}
}
