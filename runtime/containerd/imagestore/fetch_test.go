package imagestore

import (
	"errors"
	"strings"
	"testing"

	"github.com/containerd/platforms"
	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"berth/runtime"
)

func TestChooseManifest(t *testing.T) {
	own, other, attestation := new(platforms.DefaultSpec()), &ocispec.Platform{OS: "plan9", Architecture: "mips"}, &ocispec.Platform{OS: "unknown"}
	choose := func(all ...*ocispec.Platform) (index int64, err error) {
		var children []ocispec.Descriptor
		for i, platform := range all {
			children = append(children, ocispec.Descriptor{Size: int64(i), Platform: platform})
		}
		chosen, err := chooseManifest(children)
		return chosen.Size, err
	}
	for i, c := range []struct {
		index []*ocispec.Platform
		want  int64
	}{
		{[]*ocispec.Platform{other, own}, 1}, {[]*ocispec.Platform{own, own}, 0}, {[]*ocispec.Platform{other, nil, nil}, 1},
		{[]*ocispec.Platform{nil, own}, 1}, {[]*ocispec.Platform{own, nil}, 0},
	} {
		if got, err := choose(c.index...); got != c.want || err != nil {
			t.Errorf("index %d: entry %d, %v", i, got, err)
		}
	}
	if _, err := choose(other, attestation); !errors.Is(err, runtime.ErrPlatform) || !strings.Contains(err.Error(), "built for plan9/mips, but") {
		t.Errorf("no entry for this host: %v", err)
	}
}
