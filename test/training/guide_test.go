package training

import (
	"context"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"berth/test/support/torch"
)

// examples is the directory with the programs that the guide names.
const examples = "../../docs/examples/training"

// codePattern matches a block of code or the code within a line.
var codePattern = regexp.MustCompile("(?s)```sh\n(.*?)```|`(.*?)`")

// toLabSize makes the gangs of the guide small enough for the lab.
var toLabSize = strings.NewReplacer("--gang 4", "--gang 2", "--gpus 8", "--gpus 2", "--num_processes 16", "--num_processes 4")

// guideCode returns the first code with a text in the guide to trainings.
func (l *lab) guideCode(text string) string {
	l.Helper()
	guide, err := os.ReadFile("../../docs/users/gangs.md")
	l.must(err)
	for _, match := range codePattern.FindAllStringSubmatch(string(guide), -1) {
		if strings.Contains(match[0], text) {
			return match[1] + match[2]
		}
	}
	l.Fatalf("the guide has no code with %q", text)
	return ""
}

// tableCommand returns the whole command for the entry of the guide's table that begins with a text.
func (l *lab) tableCommand(text string) string {
	l.Helper()
	return strings.Replace(l.guideCode("berth run -d NAME"), "…", "--upload . --image IMAGE ", 1) + l.guideCode("`"+text)
}

// submit runs the command "berth run -d" with which a piece of shell code ends. The job gets another name, the
// size and the image of the lab, and further flags, which override those of the command. dir stands for ".".
func (l *lab) submit(name, dir, code string, flags ...string) {
	l.Helper()
	_, line, _ := strings.Cut(toLabSize.Replace(code), "berth run -d ")
	out, err := exec.CommandContext(l.Context(), "sh", "-c", `printf '\0%s' `+line).Output()
	l.must(err)
	args := strings.Split(string(out), "\x00")[2:] // without the name
	args[slices.Index(args, ".")] = dir
	args = slices.Insert(args, slices.Index(args, "--"), append([]string{"--image", torch.Name, "--storage", "1GiB"}, flags...)...)
	l.berth(append([]string{"run", "-d", name}, args...)...)
	l.Cleanup(func() { // a job that hangs would keep its GPUs from the next test
		if l.Failed() {
			_, _ = l.server().Berth(context.Background(), "stop", name)
		}
	})
}

// newUpload returns a directory with the files of some directories.
func (l *lab) newUpload(sources ...string) string {
	l.Helper()
	dir := l.TempDir()
	for _, source := range sources {
		l.must(os.CopyFS(dir, os.DirFS(source)))
	}
	return dir
}
