package workload

import (
	"context"
	"os/exec"
	"strings"
	"testing"

	"berth/model"
	"berth/test/support/need"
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
		`echo $1 | cat,true`:               "x\n",
		`echo $1,false,echo end`:           "x\nfailed",
	} {
		command, err := appendArguments(&task{command: []string{joinCommands(strings.Split(list, ","))}}, []string{"x"})
		if err != nil {
			t.Fatal(err)
		}
		got, err := exec.CommandContext(t.Context(), "sh", "-c", strictScript(command[0])).Output()
		if err != nil {
			got = append(got, "failed"...)
		}
		if string(got) != want {
			t.Errorf("%s: got %q, want %q", list, got, want)
		}
	}
}

func TestStrictScript(t *testing.T) {
	need.Programs(t, "bash")
	for script, want := range map[string]string{
		"false && \\\n true # why":                 "",
		"for i in 1; do false && true; done":       "",
		"if true; then\nfalse && true\nelse :; fi": "",
		"case a in a) false && true;; esac":        "",
		"false | cat":                              "",
		"yes | false | cat":                        "",
		"true && cat <<E\né && b\nE":               "é && b\nend\n",
		"if :; then : && cat <<E\na\nE\nfi":        "a\nend\n",
		"[ -f /none ] && false\n! : && false\nfor i in 1; do false && break; done\nif false && :; then :; fi": "end\n",
		"case a in a) : && :;; esac; { : && :; }; false && : || :; set +e; false && :":                        "end\n",
		": && :\nyes | read a; a=`yes | cat | head -1`; if ! yes | grep -q y; then false; fi":                 "end\n",
	} {
		strict := strictScript(joinCommands([]string{script, "echo end"}))
		if got, err := exec.CommandContext(t.Context(), "bash", "-c", strict).CombinedOutput(); string(got) != want || (err != nil) != (want == "") {
			t.Errorf("%s: got %q, %v, want %q", strict, got, err, want)
		}
	}
}

func TestSettingHints(t *testing.T) {
	for key, want := range map[string]string{"shm_size": "mean shm-size", "timeout_min": "max-duration: ", "slurm_partition": "pool=",
		"retry": "use restart: on-failure:3"} {
		if got := taskLevel.hintFor(key); !strings.Contains(got, want) {
			t.Errorf("%s: %s", key, got)
		}
	}
}

func TestInterruptDuringCreation(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	j := &jobCanceler{enabled: true}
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
