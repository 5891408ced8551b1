package images

import (
	"strings"
	"testing"

	"berth/model"
	"berth/model/oci"
)

func TestWarnOfLittleSpace(t *testing.T) {
	const gib = 1 << 30
	for name, test := range map[string]struct {
		disk, quota, storage int64 // in GiB
		want                 string
	}{
		"enough for PyTorch":      {20, 10, 50, ""},
		"only the image fits":     {15, 200, 50, "can spare 15 GiB of disk space, and a large setup needs 20 GiB"},
		"little quota":            {500, 4, 50, "4 GiB of your image quota"},
		"small setup":             {4, 2, 2, ""},
		"small setup, less space": {3, 2, 2, "needs 4 GiB"},
	} {
		space := oci.Space{DiskBytes: test.disk * gib, QuotaBytes: test.quota * gib}
		got := warnOfLittleSpace("a", space, &model.SetupBuild{}, test.storage*gib).Message
		if !strings.Contains(got, test.want) || (got == "") != (test.want == "") {
			t.Errorf("%s: got %q, want %q", name, got, test.want)
		}
	}
}

func TestUpdateNeedsLittleSpace(t *testing.T) {
	space := oci.Space{DiskBytes: 3 << 30, QuotaBytes: 3 << 30}
	if got := warnOfLittleSpace("a", space, &model.SetupBuild{BaseImage: "base"}, 50<<30); got.Message != "" {
		t.Errorf("got %q", got.Message)
	}
}
