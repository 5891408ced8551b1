package folder

import (
	"path/filepath"
	"testing"

	"berth/test/support/tier"
)

// checkGroups checks that two inputs have the same result exactly if they are in the same group.
func checkGroups(t *testing.T, groups [][]string, resultOf func(string) string) {
	t.Helper()
	seen := map[string]string{}
	for _, group := range groups {
		want := resultOf(group[0])
		if other, taken := seen[want]; taken {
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
	tier.Invariant(t)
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

func TestArchiveCannotClaimRepository(t *testing.T) {
	tier.Gate(t)
	newHome(t)
	t.Setenv("XDG_STATE_HOME", "")
	top := makeFolders(t, "source", "tar", "fresh", "zip", "file", "tree-file", "link", "common/.git", "unborn/.git")
	shell(t, top, `cd source; touch a; git init -q; git add .; git commit -qm a; cd ..
		git clone -q source own; git -C own worktree add -q ../tree
		git init -q ci; (cd ci; git remote add origin ../source; git fetch -q --depth=1; git checkout -q -B main origin/main)
		(export GIT_COMMITTER_DATE=2020-01-01T00:00:00; git clone -q source evil)
		tar cC evil . | tar xC tar; tar cC evil . | tar xmC zip; git -C zip status; git -C zip checkout -qb mine
		tar cC own . | tar xC fresh; touch -t 209901010000 fresh/.git/config
		cp evil/.git/config unborn/.git; git -C unborn init -q; git -C unborn commit -qm a --allow-empty
		echo gitdir: ../own/.git >file/.git; cp tree/.git tree-file; ln -s ../own/.git link/.git
		echo ../../own/.git >common/.git/commondir; echo . >common/.git/gitdir`)
	idOf := func(dir string) string { return find(t, filepath.Join(top, dir)).Repository }
	checkGroups(t, [][]string{{"own", "tree", "ci"}, {"tar"}, {"zip"}, {"fresh"}, {"unborn"}, {"file"}, {"tree-file"}, {"link"}, {"common"}}, idOf)
	shell(t, top, "git -C own reflog expire --expire=all --all")
	checkGroups(t, [][]string{{"own", "ci"}}, idOf)
}
