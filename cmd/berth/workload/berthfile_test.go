package workload

import (
	"io"
	"slices"
	"strings"
	"testing"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/folder"
	"berth/cmd/berth/local"
	"berth/internal/prompt"
	"berth/model"
)

// parseFlags parses flags such as "access=web=public priority=1".
func parseFlags(t *testing.T, settings string) *requestFlags {
	t.Helper()
	r := &requestFlags{}
	flags := taskLevel.flags(r)
	for _, setting := range strings.Fields(settings) {
		name, value, _ := strings.Cut(setting, "=")
		if err := flags.Set(name, value); err != nil {
			t.Fatal(err)
		}
	}
	return r
}

// flagsOf is like parseFlags, but also adds the template variables to the request.
func flagsOf(t *testing.T, settings string) requestFlags {
	t.Helper()
	r := parseFlags(t, settings)
	if err := r.variables.mergeInto(&cli.App{}, &r.request); err != nil {
		t.Fatal(err)
	}
	return *r
}

// TestPermissionsOfFile checks that a person is asked about all that the file gives away, and not about the own flags.
func TestPermissionsOfFile(t *testing.T) {
	template := &model.Template{Variables: []model.Variable{{Name: "key", Type: model.VarPublicKey}, {Name: "text", Type: model.VarString}}}
	template.Secrets = []model.SecretRef{{Name: "OF_TEMPLATE"}}
	template.Ports = []model.Port{{Name: "open", Publish: true}, {Name: "closed"}}
	for _, c := range []struct{ file, typed, want string }{
		{"", "", ""},
		{"access=web=members", "", "access for other users: web=members"},
		{"access=web=public", "", "access for other users: web=public"},
		{"access=web=owner", "", ""},
		{"access=web=public", "access=web=owner", ""},
		{"access=web=bob,user:public access=port:80=public", "access=results=owner", "access for other users: web=bob,user:public,port:80=public"},
		{"priority=1", "", "raised priority: 1"},
		{"priority=0", "", ""},
		{"priority=1", "priority=2", ""},
		{"entrypoint=evil", "image=mine secret=MINE", "code that can read the secrets and data you passed: entrypoint evil; secrets: OF_TEMPLATE"},
		{"gpus=1", "secret=MINE", ""},
		{"after=prep", "", "job results: prep"},
		{"after=prep", "after=none", ""},
		{"image=other", "", "secrets: OF_TEMPLATE"},
		{"image=other", "image=mine", ""},
		{"var=key=ssh-ed25519 var=text=x", "", "secrets: OF_TEMPLATE; authorized SSH keys: ssh-ed25519"},
		{"template=t", "", "ports open to anyone on the network: open"},
		{"template=t", "template=t", ""},
	} {
		typed := flagsOf(t, c.typed)
		u := &createFlags{requestFlags: typed, file: &berthFile{}, fromFile: fileSettings{requestFlags: flagsOf(t, c.file)}, typed: typed.request}
		var got []string
		for _, g := range u.filePermissions(template) {
			got = append(got, g.entry(strings.Join(g.names, ",")))
		}
		if strings.Join(got, "; ") != c.want {
			t.Errorf("file %q, flags %q: %q, want %q", c.file, c.typed, got, c.want)
		}
	}
}

func TestLongestPermission(t *testing.T) {
	a := &cli.App{Console: prompt.Console{Stderr: io.Discard}}
	for length, shown := range map[int]bool{maxPermissionText: true, maxPermissionText + 1: false} {
		wanted := []permission{{"secrets", []string{strings.Repeat("x", length)}}}
		err := (&createFlags{file: &berthFile{}}).showPermissions(a, "image", wanted, false)
		if (err == nil) != shown {
			t.Errorf("%d bytes: %v", length, err)
		}
	}
}

func TestSummarizeNames(t *testing.T) {
	longest := strings.Repeat("é", maxShownName)
	if got := summarizeNames([]string{longest, "x" + longest}); got != longest+", …"+longest {
		t.Error(got)
	}
	for count, end := range map[int]string{maxNamedFiles: "a, a", maxNamedFiles + 1: "a, and 1 more"} {
		if got := summarizeNames(slices.Repeat([]string{"a"}, count)); !strings.HasSuffix(got, end) {
			t.Errorf("%d names: %s", count, got)
		}
	}
}

func TestUploadOfFileSystem(t *testing.T) {
	if _, err := (&uploadFlags{dir: "/"}).nameOnDisk(local.ProcessEnv()); err == nil {
		t.Error("the whole file system can be uploaded")
	}
}

// TestInstanceOfFolder checks which instance berth up starts.
func TestInstanceOfFolder(t *testing.T) {
	instance := func(name, folderID, asked string) model.Instance {
		return model.Instance{Name: name, LocalFolder: model.LocalFolder{ID: folderID, Name: asked}}
	}
	own := []model.Instance{instance("lab", "other", "lab"), instance("x", "here", "x"), instance("lab-2", "here", "lab"), instance("lab-3", "here", "lab")}
	u := &upFlags{createFlags: createFlags{file: &berthFile{folder: &folder.Folder{ID: "here"}}}, name: "lab"}
	if got := u.instanceOfFolder(own); got != &own[2] {
		t.Errorf("with the name of the file: %+v", got)
	}
	u.typed.Name = "lab"
	if got := u.instanceOfFolder(own); got != nil {
		t.Errorf("with --name: %+v", got)
	}
}
