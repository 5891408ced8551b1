package outputs

import (
	"fmt"
	"strings"
	"testing"
)

func TestWhatIsLeftOut(t *testing.T) {
	const root = rootLayer + "/"
	tests := []struct {
		name       string
		resultsDir string
		files      string
		leftOut    string
		incomplete bool
	}{
		{
			name:    "hidden directories",
			files:   "data/p/.checkpoints/1 data/p/out/.aim/db data/p/.env data/p/.cache/model.pt data/.other/x",
			leftOut: ".checkpoints/ (1 B), out/.aim/ (1 B)", incomplete: true,
		},
		{
			name:    "hidden model",
			files:   "data/p/.last.ckpt",
			leftOut: ".last.ckpt (1 B)", incomplete: true,
		},
		{
			name:    "outside the data directory",
			files:   root + "output/a " + root + "root/ray_results/a " + root + "opt/ml/model/a",
			leftOut: "/output/ (1 B), /opt/ml/ (1 B), /root/ray_results/ (1 B)", incomplete: true,
		},
		{
			name:  "installed programs, caches and scratch",
			files: root + "usr/bin/a " + root + "opt/conda/lib/python3.12/site-packages/a.pth " + root + "root/.tool/a",
		},
		{
			name:  "downloads",
			files: root + "root/nltk_data/punkt.zip " + root + "tmp/data.zip",
		},
		{
			name:    "next to an environment",
			files:   root + "app/venv/lib/python3.12/site-packages/a " + root + "app/venv/bin/a " + root + "app/out/a",
			leftOut: "/app/out/ (1 B)", incomplete: true,
		},
		{
			name:       "hidden named directory",
			resultsDir: ".out",
			files:      "data/p/.out/model.pt",
		},
		{
			name:    "predictions are no model",
			files:   "results/predictions.npz data/p/classifier.pkl",
			leftOut: "classifier.pkl (1 B)", incomplete: true,
		},
		{
			name:    "search that didn't get to the model",
			files:   "results/plot.png data/p/out" + strings.Repeat("/d", maxDepth) + "/model.pt",
			leftOut: "out/", incomplete: true,
		},
		{
			name:    "only model in /tmp",
			files:   root + "tmp/test-clm/model.safetensors",
			leftOut: "/tmp/test-clm/ (1 B)", incomplete: true,
		},
		{
			name:    "only model in a system directory",
			files:   root + "usr/src/ultralytics/runs/last.pt " + root + "usr/lib/python3/dist-packages/a.pth",
			leftOut: "/usr/src/ultralytics/runs/ (1 B)", incomplete: true,
		},
		{
			name:    "artifact that W&B hasn't uploaded",
			files:   root + "root/.local/share/wandb/artifacts/staging/tmp3b",
			leftOut: "/root/.local/share/wandb/artifacts/staging/ (1 B)", incomplete: true,
		},
		{
			name:    "model as text",
			files:   "results/report.txt data/p/model.json",
			leftOut: "model.json (1 B)", incomplete: true,
		},
		{
			name:  "another model in /tmp",
			files: root + "tmp/test-clm/model.safetensors data/p/model.pt",
		},
		{
			name:    "only model beside the job's own results",
			files:   "results/plot.png data/p/model_best.pth.tar",
			leftOut: "model_best.pth.tar (1 B)", incomplete: true,
		},
		{
			name:    "checkpoint beside the job's own results",
			files:   "results/final/model.pt data/p/checkpoint.pt",
			leftOut: "checkpoint.pt (1 B)",
		},
		{
			name:       "checkpoint beside the named directory",
			resultsDir: "out",
			files:      "data/p/out/plot.png data/p/checkpoint.pt",
			leftOut:    "checkpoint.pt (1 B)",
		},
		{
			name:       "home directory beside the named directory",
			resultsDir: "out",
			files:      "data/p/out/plot.png " + root + "home/ray/ray_results/a " + root + "home/ray/conda/site-packages/a",
			leftOut:    "/home/ray/ray_results/ (1 B)", incomplete: true,
		},
	}

	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			v := newVolume(t)
			v.begin(tt.resultsDir)
			v.write(strings.Fields(tt.files)...)

			outcome := v.link()
			expect(t, "left out", outcome.LeftOut, tt.leftOut)
			expect(t, "incomplete", outcome.Incomplete, tt.incomplete)
			expect(t, "has a warning", outcome.Warning != "", tt.incomplete)
		})
	}
}

func TestHiddenFilesHideNoHiddenDirectory(t *testing.T) {
	v := newVolume(t)
	v.begin("")
	for i := range maxHiddenWork {
		v.write(fmt.Sprint("data/p/images/._", i))
	}
	v.write("data/p/out/.checkpoints/1")

	expect(t, "left out", v.link().LeftOut, "out/.checkpoints/ (1 B)")
}
