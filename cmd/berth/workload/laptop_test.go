package workload

import (
	"testing"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/local"
	"berth/internal/platform"
)

func TestArgumentsOnWindows(t *testing.T) {
	platform.IsWindows = true
	t.Cleanup(func() { platform.IsWindows = false })
	for text, instance := range map[string]string{`C:\a`: "", "c:/a": "", "D:": "", `\\?\C:\a`: "", "nb:/a": "nb"} {
		if got := parseCopyPath(local.ProcessEnv(), text); got.instance != instance {
			t.Errorf("%s: %+v", text, got)
		}
	}
	for text, want := range map[string]string{"a/b": "a/b", `C:\O'Neil & Co`: `"C:\O'Neil & Co"`, "a,b": `"a,b"`, "$(a)'’": "'$(a)''’’'", "”;a": "'”;a'"} {
		if got := cli.LocalQuote(text); got != want {
			t.Errorf("%s is quoted as %s, want %s", text, got, want)
		}
	}
	if got, want := proxyCommand([]string{"C:/100% A/berth.exe", "ssh-proxy"}), `"C:/100%% A/berth.exe" "ssh-proxy" -- '%h'`; got != want {
		t.Errorf("the proxy command is %s, want %s", got, want)
	}
}

func TestSecretPlacesInOtherSpelling(t *testing.T) {
	t.Setenv("HOME", "/Users/Anna")
	for place, want := range map[string]bool{
		"/USERS": true, "/users/anna/.pgpass": true, "/Users/Anna/LIBRARY": true, "/Users/Anna/AppData/Local": true, "/x/.GIT": true,
		"/System/Volumes/Data/Users/Anna": true, "//localhost/c$/Users": true, "/Users/Anna/cats": false,
	} {
		if mayContainSecrets(local.ProcessEnv(), place) != want {
			t.Errorf("%s may have secrets: want %t", place, want)
		}
	}
}
