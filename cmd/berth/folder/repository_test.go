package folder

import (
	"path/filepath"
	"testing"
)

// checkGroups checks that two inputs have the same result exactly if they are in the same group.
func checkGroups(t *testing.T, groups [][]string, resultOf func(string) string) {
	t.Helper()
	seen := map[string]string{}
	for _, group := range groups {
		want := resultOf(group[0])
		if other, isTaken := seen[want]; isTaken {
			t.Errorf("%s and %s are both %q", other, group[0], want)
		}
		seen[want] = group[0]
		for _, input := range group[1:] {
			if got := resultOf(input); got != want {
				t.Errorf("%s is %q, but %s is %q", input, got, group[0], want)
			}
		}
	}
}

func TestNormalizeRemote(t *testing.T) {
	checkGroups(t, [][]string{
		{"https://git.lab/a/b", "https://ci:token@Git.Lab:443/a/b.git/", "git@git.lab:a/b.git", "ssh://git@git.lab:22/a/b"},
		{"https://git.lab/fork/b"},
		{"https://git.lab:8443/a/b"},
		{"https://git.lab@evil.lab/a/b"},
		{"eve@git.lab:a/b"},
		{"", "ssh://git.lab/a/b#/../../fork/b"},
		{"/srv/b.git", "file:///srv/b", "../b/.git"},
	}, func(remote string) string { return normalizeRemote("/srv/clone", remote) })
}

func TestRepositoryIdentity(t *testing.T) {
	newHome(t)
	t.Setenv("XDG_STATE_HOME", "")
	top := makeFolders(t, "source/src", "source/part", "plain/src", "other")
	shell(t, top, `touch plain/berth.yaml source/src/a source/part/berth.yaml
		cd source; git init -q; git add .; git commit -qm a; git worktree add -q ../source-tree; cd ..
		git clone -q source a; git clone -q -o upstream source b; git -C a worktree add -q trees/one
		git clone -q a fork; git clone -q b a/nested
		cp -r a/.git fork/bare; touch fork/bare/berth.yaml
		git -C fork submodule -q add "$PWD/source" module`)
	idOf := func(dir string) string { return find(t, filepath.Join(top, dir)).Repository }
	checkGroups(t, [][]string{
		{"a", "b", "a/src", "a/trees/one"}, {"a/part", "b/part"}, {"source", "source-tree"},
		{"fork"}, {"fork/bare"}, {"fork/module"}, {"a/nested"}, {"plain", "plain/src"}, {"other"},
	}, idOf)
	before := idOf("a")
	if newHome(t); idOf("a") != before {
		t.Error("the identity depends on the home directory")
	}
}
