package workload

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"berth/api/client"
	"berth/cmd/berth/cli"
	"berth/cmd/berth/output"
	"berth/internal/words"
	"berth/model"
)

// grant is a permission that berth.yaml asks for, such as access of the image to secrets or local files. The file
// may come from somebody else, for example in a cloned repository, so the user must agree once.
type grant struct {
	kind  string // such as secrets
	names []string
}

// entry returns how one name of the grant is stored after the user has agreed.
func (g grant) entry(name string) string { return g.kind + ": " + name }

const (
	grantOfFiles   = "files"
	grantOfEnvFile = "variables of env-file"

	// maxGrantText is the longest list of names in a question, in bytes.
	maxGrantText = 800
)

// obtainGrants shows the grants that the image doesn't have yet, asks question, and stores the grants. isAnswered
// reports whether the user was asked: not without new grants, and not with --trust. others are further grants that
// don't come from grantsOfFile.
func (u *upFlags) obtainGrants(ctx context.Context, a *cli.App, cl *client.Client, image, question string, others ...grant) (isAnswered bool, err error) {
	t, err := cl.Templates.Get(ctx, u.request.Template.Name)
	if err != nil {
		return false, err
	}
	wanted := u.grantsOfFile(t)
	granted := u.folder.Granted(image)
	var fresh []grant
	for _, g := range append(wanted, others...) {
		g.names = slices.DeleteFunc(slices.Clone(g.names), func(name string) bool { return slices.Contains(granted, g.entry(name)) })
		if len(g.names) > 0 {
			fresh = append(fresh, g)
		}
	}
	if len(fresh) == 0 {
		return false, nil
	}
	if err := u.showGrants(a, image, fresh, len(granted) > 0); err != nil {
		return false, err
	}
	switch {
	case u.trust:
	case !a.IsInteractive():
		return false, cli.Usagef("nobody has agreed to this yet, so nothing was sent or created: if you trust %s, add --trust", u.folder.Path)
	default:
		if err := a.Confirm("%s", question); err != nil {
			return false, err
		}
	}
	for _, g := range fresh {
		granted = append(granted, output.Map(g.names, g.entry)...)
	}
	return !u.trust, u.folder.Grant(image, granted)
}

func (u *upFlags) showGrants(a *cli.App, image string, fresh []grant, isChange bool) error {
	verb := "gets"
	if isChange {
		verb = "now also gets"
	}
	a.PrintNote("Because of %s, the image %s %s:", filepath.Base(u.settingsFile), image, verb)
	for _, g := range fresh {
		text := strings.Join(g.names, ", ")
		switch {
		case g.kind == grantOfFiles:
			var err error
			if text, err = u.upload.summarize(); err != nil {
				return err
			}
		case g.kind == grantOfEnvFile:
			text = summarizeNames(g.names)
		case len(text) > maxGrantText: // would move the other lines out of the window
			return cli.Usagef("%s asks for too many %s to show them: remove some, or name them on the command line", u.settingsFile, g.kind)
		}
		a.PrintNote("  %s: %s", g.kind, text)
	}
	return nil
}

// grantsOfDisk returns the grant to read the volume of old, or nil if the latest run of old had the same image.
func grantsOfDisk(ctx context.Context, cl *client.Client, old *model.Instance, image string) []grant {
	if run, err := cl.Runs.Get(ctx, old.Run); err == nil && run.Spec.Image == image {
		return nil
	}
	return []grant{{"files on the disk of", []string{old.Name}}}
}

// grantsOfFile returns what berth.yaml gives to the image, and to other people. Settings from the command line
// need no grant.
func (u *upFlags) grantsOfFile(t *model.Template) (grants []grant) {
	file, typed := &u.fromFile.request, &u.typed
	add := func(kind string, names ...string) {
		if i := slices.IndexFunc(grants, func(g grant) bool { return g.kind == kind }); i >= 0 {
			names = slices.Concat(grants[i].names, names)
			grants = slices.Delete(grants, i, i+1)
		}
		if len(names) > 0 {
			grants = append(grants, grant{kind, names})
		}
	}
	if u.upload.isFromUpFile() {
		dir, err := filepath.Rel(u.folder.Path, u.upload.dir)
		add(grantOfFiles, cmp.Or(dir, fmt.Sprint(err)))
	}
	add("targets of links into", u.upload.followedByFile...)
	env := &u.fromFile.env
	add(grantOfEnvFile, without(env.ofFiles, env.ofHost)...)
	const ofHost = "variables of this machine"
	add(ofHost, env.ofHost...)
	// A template variable without "=value" takes its value from the environment of this machine.
	add(ofHost, slices.DeleteFunc(slices.Clone(u.fromFile.variables), func(text string) bool { return strings.Contains(text, "=") })...)
	secretName, shareName := func(r model.SecretRef) string { return r.Name }, func(m model.ShareMount) string { return m.Name }
	add("secrets", without(output.Map(file.Secrets, secretName), output.Map(typed.Secrets, secretName))...)
	add("shares", without(output.Map(file.Shares, shareName), output.Map(typed.Shares, shareName))...)
	if file.Image != "" && typed.Image == "" { // the file's image would get what was meant for the template's image
		add("secrets", output.Map(t.Secrets, secretName)...)
		add("shares", output.Map(t.Shares, shareName)...)
	}
	if typed.Page == "" && (file.Page == model.PageMembers || file.Page == model.PagePublic) {
		add("pages open to", string(file.Page))
	}
	if typed.Readers == "" && file.Readers == model.ReadersWorkspace {
		add("log and results open to", string(file.Readers))
	}
	add("SSH keys that can log in", publicKeys(t, file.Template.Variables)...)
	if p := file.Priority; p != nil && *p > 0 && typed.Priority == nil { // only a cluster admin has this right, and the runs of others may stop
		add("priority over the runs of others", strconv.Itoa(*p))
	}
	add("ports open to everybody in the network", u.openPorts(t)...)
	if u.fromFile.lifetime != nil && u.lifetime == nil {
		add("a lifetime, after which the instance is deleted", words.FlagSeconds(int64(u.fromFile.lifetime.Seconds())))
	}
	if file.StoragePolicy != "" && typed.StoragePolicy == "" {
		add("a storage-policy for its files after the deletion", file.StoragePolicy)
	}
	return grants
}

func without(names, excluded []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(excluded, name) })
}

// publicKeys returns the SSH keys among the values of a template's variables.
func publicKeys(t *model.Template, values map[string]string) (keys []string) {
	for _, v := range t.Variables {
		if v.Type == model.VarPublicKey && values[v.Name] != "" {
			keys = append(keys, values[v.Name])
		}
	}
	return keys
}

// openPorts returns the ports that berth.yaml, or the template in the file, opens without a login at berth. The SSH
// port of a template isn't among these ports, because the SSH server there asks for a key.
func (u *upFlags) openPorts(t *model.Template) (ports []string) {
	for _, p := range u.fromFile.request.Ports {
		if p.IsPublished() {
			ports = append(ports, cmp.Or(p.Number, p.Name))
		}
	}
	for _, p := range t.Ports {
		if p.Publish && u.fromFile.request.Template.Name != "" && u.typed.Template.Name == "" {
			ports = append(ports, p.Name)
		}
	}
	return ports
}

// gpusOfJob returns the GPUs of berth.yaml as a grant: a job starts without a question about its price, so a person
// must agree once to the number of GPUs.
func (u *upFlags) gpusOfJob(a *cli.App) []grant {
	gpus := u.fromFile.request.Resources.GPUCount
	if gpus == nil || *gpus == 0 || u.typed.Resources.GPUCount != nil || a.Yes || !a.IsInteractive() {
		return nil
	}
	return []grant{{"GPUs for each job", []string{strconv.Itoa(*gpus)}}}
}
