package hostcheck

import (
	"log/slog"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"berth/agent/reports"
	"berth/model"
	"berth/runtime"
)

// hangingSharer has a file server for the path "hangs" that answers when the channel is closed.
type hangingSharer chan struct{}

func (h hangingSharer) CheckShare(path string, _ bool) (runtime.ShareInfo, error) {
	if path == "hangs" {
		<-h
	}
	return runtime.ShareInfo{}, nil
}

// A share whose file server doesn't answer has no effect on the shares after it.
func TestOnlyTheHangingShareHasAProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		configured := []model.Share{{Name: "hangs", Path: "hangs"}}
		for i := range 30 {
			configured = append(configured, model.Share{Name: strconv.Itoa(i)})
		}
		sharer := make(hangingSharer)
		defer close(sharer)
		s := NewShares(configured, sharer, reports.New(), slog.New(slog.DiscardHandler))
		go s.Run(t.Context())
		time.Sleep(shareTimeout)
		synctest.Wait()
		for _, share := range configured {
			if problem := s.Find(share.Name).Problem; (problem != "") != (share.Name == "hangs") {
				t.Errorf("share %s has the problem %q", share.Name, problem)
			}
		}
	})
}
