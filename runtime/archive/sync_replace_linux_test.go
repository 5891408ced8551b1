package archive

import (
	"os"
	"testing"
)

func TestSyncSkipsFilesOpenForWriting(t *testing.T) {
	here, there := t.TempDir(), t.TempDir()
	send := func(script string, sync *Sync) {
		runShell(t, here, script)
		if _, err := Unpack(packCode(t, here, sync), there, Options{Trusted: true}); err != nil {
			t.Fatal(err)
		}
	}
	send("echo 0 | tee changed deleted read retyped", &Sync{Policy: Initial})
	var files []*os.File
	for name, mode := range map[string]int{"changed": os.O_WRONLY, "deleted": os.O_RDWR, "read": os.O_RDONLY, "retyped": os.O_WRONLY} {
		f, err := os.OpenFile(there+"/p/"+name, mode, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		files = append(files, f)
	}
	send("echo 1 | tee changed read; rm deleted retyped; mkdir retyped", &Sync{Policy: KeepChanges, Deleted: []string{"p/deleted"}})
	for _, f := range files {
		_, _ = f.WriteString("9")
	}
	if got := runShell(t, there+"/p", "grep -r . | sort"); got != "changed:9 deleted:9 read:1 retyped:9" {
		t.Error(got)
	}
}

func TestSyncKeepsWritesAfterItsCheck(t *testing.T) {
	there := t.TempDir()
	root, err := os.OpenRoot(there)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	s := &syncer{u: &unpacker{root: root}, policy: KeepChanges, basePath: BasePath("p")}
	runShell(t, there, "mkdir p; cd p; echo 0 | tee changed deleted late; echo 1 | tee changed~ created~ late~; ln late ../unseen")
	old, fresh := s.versionOf("p/late"), s.versionOf("p/late~")
	runShell(t, there, "cd p; echo 9 | tee changed created deleted")
	s.discard("p/deleted", old)
	for name, current := range map[string]string{"p/changed": old, "p/created": "", "p/late": old} {
		if done, err := s.replace(name+"~", name, current, fresh); err != nil || done != (name == "p/late") {
			t.Errorf("%s: got %v, %v", name, done, err)
		}
	}
	runShell(t, there, "echo 9 >unseen")
	s.sweepReplaced("p")
	got := runShell(t, there, "grep -r . p .berth-sync | sed 's/-[A-Z2-7]*:/:/' | LC_ALL=C sort")
	if got != "p/changed:9 p/created:9 p/deleted:9 p/late.berth-conflict:9 p/late:1" {
		t.Error(got)
	}
}
