package outputs

import (
	"fmt"
	"testing"
)

func TestOversizeDirectoryIsTakenInPart(t *testing.T) {
	v := newVolume(t)
	v.begin("")
	v.fill("data/p/outputs/run/samples", MaxFiles+1)
	v.write("data/p/outputs/run/model.pt", "data/p/outputs/run/tb/events", "data/p/outputs/log")
	v.symlink("data/p/outputs/run/log", "../log")

	preview, err := ReadPreview(v.dir)
	v.must(err)
	expect(t, "files while it runs", len(preview.Files), 4)
	expect(t, "top-level entries while it runs", len(preview.Top), 1)

	outcome := v.link()
	v.wantResults("outputs/log outputs/run/log@../log outputs/run/model.pt outputs/run/tb/events")
	v.wantDeclared("[] true")
	expect(t, "left out", outcome.LeftOut, "outputs/run/samples/ (9.8 KiB)")
	expect(t, "incomplete", outcome.Incomplete, true)

	v.begin("")
	v.wantResults("")
}

func TestNumberedCheckpointsAtTheTopAreTakenTogether(t *testing.T) {
	v := newVolume(t)
	v.begin("")
	v.writeSparse("data/p/1.pt", MaxBytes)
	v.writeSparse("data/p/2.pt", MaxBytes)

	expect(t, "left out", v.link().LeftOut, "*.pt (4 GiB)")
	v.wantResults("")
}

func TestNumberedCheckpointsAreTakenTogether(t *testing.T) {
	v := newVolume(t)
	v.begin("")
	v.write("data/p/out/model.safetensors")
	for _, step := range []string{"500", "1000", "1500"} {
		v.write("data/p/out/checkpoint-" + step + "/config.json")
		v.writeSparse("data/p/out/checkpoint-"+step+"/model.safetensors", MaxBytes/2)
	}

	expect(t, "left out", v.link().LeftOut, "out/checkpoint-*/ (3 GiB)")
	v.wantResults("out/model.safetensors")
}

func TestDatasetIsNotTakenInPart(t *testing.T) {
	v := newVolume(t)
	v.begin("")
	for i := range maxGroupsInPart + 1 {
		v.writeSparse(fmt.Sprintf("data/p/data/%c%c", 'a'+i/26, 'a'+i%26), MaxBytes/64)
	}

	expect(t, "left out", v.link().LeftOut, "data/ (3.2 GiB)")
	v.wantResults("")
}
