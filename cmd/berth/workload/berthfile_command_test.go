package workload

import (
	"context"
	"os/exec"
	"strings"
	"testing"

	"berth/model"
)

func TestAppendArguments(t *testing.T) {
	// ^ marks where the arguments go. Scripts without it are refused.
	for _, marked := range []string{
		"train^", "echo^", "train --lr {lr}^ # it's fast", "prep && train^;", "set -e\nprep\ntrain \\\n  --fast^\n# done", "train 'a | b' a#b^",
		"train 2>&1^ | grep -v 'x|y' | tee log", "train^ |& tee log", "train^ |\n tee log", "train $(ls | head -1) >log^", "board & train^",
		"prep | tee log; train^", "prep | tee log\ntrain^ | cat",
		`f() { echo "$1"; }; train^`, `awk '{print $1}' list; train é^`, `train^ # "$@"`,
		"train && echo done", "train & wait", "train &", "train || retry", "train || cat log", "cat list | train", "(cd a; train)",
		"for i in 1 2; do train; done | tee log", "python <<END\nprint(1)\nEND", "bash -lc 'train'",
	} {
		got, err := appendArguments(&task{command: []string{strings.ReplaceAll(marked, "^", "")}}, []string{"big.yaml", "a b"})
		if (err == nil) != strings.Contains(marked, "^") || err == nil && got[0] != strings.ReplaceAll(marked, "^", " big.yaml 'a b'") {
			t.Errorf("%q: got %q, %v", marked, got, err)
		}
	}
}

func TestCommandListInShell(t *testing.T) {
	for list, want := range map[string]string{
		`A=1,echo $A "$@" # note,echo end`: "1 x\nend\n",
		`false && true,echo "$@"`:          "failed",
		`true && true,echo ${1:-none}`:     "x\n",
		`echo $1,false,echo end`:           "x\nfailed",
	} {
		command, err := appendArguments(&task{command: []string{joinCommands(strings.Split(list, ","))}}, []string{"x"})
		if err != nil {
			t.Fatal(err)
		}
		got, err := exec.CommandContext(t.Context(), "sh", "-c", command[0]).Output()
		if err != nil {
			got = append(got, "failed"...)
		}
		if string(got) != want {
			t.Errorf("%s: got %q, want %q", list, got, want)
		}
	}
}

func TestFindSrun(t *testing.T) {
	for script, want := range map[string]int{
		"# don't\nsrun train &\nwait": 2, "for i in 1 2; do A=1 /usr/bin/srun train >log 2>&1 & done": 1, "time srun \\\n train": 1,
		"\nRUN=\"srun -n 1\"\n$RUN train": 2, "# srun train": 0, "echo 'a; srun b'": 0, "train --launcher srun --x=srun": 0,
	} {
		if got := findSrun(script); got != want {
			t.Errorf("%q: line %d, want %d", script, got, want)
		}
	}
}

func TestInterruptDuringCreation(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	j := &jobCanceler{isEnabled: true}
	for range 2 { // the second request must not be sent
		_, _ = j.track(ctx, func(ctx context.Context) (*model.Instance, error) {
			interrupt()
			return &model.Instance{}, ctx.Err()
		})
	}
	if interrupt(); len(j.jobs) != 1 {
		t.Errorf("%d jobs would be canceled, want 1", len(j.jobs))
	}
}
