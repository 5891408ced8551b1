package images

import (
	"testing"
	"testing/synctest"
	"time"

	"berth/runtime"
	"berth/runtime/runtimetest"
)

func TestScrubs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fake := runtimetest.New()
		s := newStore(fake)
		s.images = []runtime.Image{{Reference: "a", Digest: "1"}}
		go s.Run(t.Context())
		findsDamage := func() bool {
			s.checked.Delete("1")
			fake.FailNext("CheckImage full", runtime.ErrNotFound)
			if err := s.Check(t.Context(), "a", "1"); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			return !s.IsChecked("1")
		}
		if !findsDamage() {
			t.Error("no scrub at the first use")
		}
		if time.Sleep(scrubInterval - time.Second); findsDamage() {
			t.Error("a second scrub came too early")
		}
		if time.Sleep(time.Second); !findsDamage() {
			t.Error("no second scrub")
		}
	})
}
