package outputs

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

const gib = 1 << 30

// wantFit links the job's outputs, and checks which of them fit in maxBytes.
func (v testVolume) wantFit(maxBytes int64, names, leftOut string) {
	v.t.Helper()
	expect(v.t, "outcome", v.link(), Outcome{HasCollected: true})

	part, err := Fit(v.dir, maxBytes)
	v.must(err)
	slices.Sort(part.Names)
	expect(v.t, "names", strings.Join(part.Names, " "), names)
	expect(v.t, "left out", part.LeftOut, leftOut)
}

func TestFitAtTheLimit(t *testing.T) {
	v := newVolume(t)
	v.begin("")
	v.write("data/p/z.log")
	v.writeSparse("data/p/cache/a", gib-1)
	v.writeSparse("results/metrics.json", gib) // declared results don't count

	v.wantFit(gib, "cache metrics.json z.log", "")
	v.wantFit(gib-1, "metrics.json z.log", "cache/ (1024 MiB)")
}

func TestModelFitsBeforeASmallerDataset(t *testing.T) {
	v := newVolume(t)
	v.begin("")
	v.write("data/p/log", "data/p/out/tokenizer.json")
	v.writeSparse("data/p/train.parquet", 20*gib)
	v.writeSparse("data/p/out/tokens", 50*gib)
	v.writeSparse("data/p/out/model-1-of-2.safetensors", 14*gib)
	v.writeSparse("data/p/out/model-2-of-2.safetensors", 14*gib)

	v.wantFit(40*gib, "log out/model-1-of-2.safetensors out/model-2-of-2.safetensors out/tokenizer.json",
		"out/tokens (50 GiB), train.parquet (20 GiB)")
}

func TestNumberedCheckpointsAtTheTopAreTakenTogether(t *testing.T) {
	v := newVolume(t)
	v.begin("")
	v.writeSparse("data/p/1.pt", 2*gib)
	v.writeSparse("data/p/2.pt", 2*gib)

	v.wantFit(2*gib, "", "*.pt (4 GiB)")
}

func TestNumberedCheckpointsAreTakenTogether(t *testing.T) {
	v := newVolume(t)
	v.begin("")
	v.write("data/p/out/model.safetensors")
	for _, step := range []string{"500", "1000", "1500"} {
		v.write("data/p/out/checkpoint-" + step + "/config.json")
		v.writeSparse("data/p/out/checkpoint-"+step+"/model.safetensors", gib)
	}

	v.wantFit(2*gib, "out/model.safetensors", "out/checkpoint-*/ (3 GiB)")
}

func TestDatasetIsNotTakenInPart(t *testing.T) {
	v := newVolume(t)
	v.begin("")
	for i := range maxGroupsInPart + 1 {
		v.writeSparse(fmt.Sprintf("data/p/data/%c%c", 'a'+i/26, 'a'+i%26), gib/32)
	}

	v.wantFit(2*gib, "", "data/ (3.2 GiB)")
}
