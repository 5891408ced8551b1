package main

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"berth/model"
)

// The earlier result of a hanging check stays, and a second warning reports the hang.
func TestHangingHostCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		runs := 0
		check := &hostCheck{interval: time.Second, run: func(ctx context.Context) []model.StatusWarning {
			if runs++; runs > 1 {
				<-ctx.Done()
			}
			return []model.StatusWarning{{Code: "node_check"}}
		}}
		go check.repeat(ctx)
		time.Sleep(maxCheckTime)
		if got := check.warnings(time.Now()); len(got) != 1 {
			t.Errorf("%+v", got)
		}
		time.Sleep(time.Minute)
		if got := check.warnings(time.Now()); len(got) != 2 || got[1].Code != "checks_hang" {
			t.Errorf("%+v", got)
		}
	})
}
