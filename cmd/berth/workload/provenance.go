package workload

import (
	"fmt"
	"slices"
	"strings"
	"sync"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/folder"
	"berth/cmd/berth/output"
	"berth/model"
	"berth/model/process"
)

// startProvenance starts comparing an upload with its git checkout in the background. The returned function waits for
// the result and passes it to addProvenance.
func startProvenance(a *cli.App, files *folder.Selection, r *model.CreateInstanceRequest) (finish func()) {
	compare := sync.OnceValues(files.CompareWithGit)
	go compare() //nolint:errcheck // addProvenance gets the same result
	return func() { addProvenance(a, files, compare, r) }
}

// addProvenance records an upload's commit in the request, and warns about anything that a full git checkout would
// contain but the upload doesn't.
func addProvenance(a *cli.App, files *folder.Selection, compare func() (folder.Checkout, error), r *model.CreateInstanceRequest) {
	c, err := compare()
	if err != nil {
		a.WarnOnce("can't record the git commit: "+err.Error(), "")
	}

	for _, gap := range []struct {
		names           []string
		problem, advice string
	}{
		{c.EmptySubmodules, "uploading empty submodules", "To fetch them: git submodule update --init --recursive"},
		{c.LFSPointers, "uploading Git LFS pointers instead of their content", "To fetch it: git lfs pull"},
		{c.Sparse, "skipping files outside your sparse checkout", "To include them: git sparse-checkout disable"},
		{c.Ignored, ".berthignore excludes files that git tracks", "If that's intended, start the rule with a slash, as in /videos or /**/*.mp4"},
	} {
		if len(gap.names) > 0 {
			a.WarnOnce(gap.problem+": "+summarizeNames(gap.names), gap.advice)
		}
	}

	if c.Commit == "" {
		return
	}

	r.Provenance = &model.Provenance{
		Commit:  c.Commit,
		Branch:  strings.ToValidUTF8(c.Branch[:min(len(c.Branch), model.MaxName)], ""),
		IsDirty: c.IsDirty,
	}

	for _, p := range files.VersionPlugins() {
		if !slices.ContainsFunc(r.Env, func(v process.EnvVar) bool { return strings.HasPrefix(v.Name, p.Variable) }) {
			a.WarnOnce(p.File+" reads the package's version from .git, which isn't uploaded",
				fmt.Sprintf("To install the package, set a version in %s: env: {%s: 0.1.0}", berthFileName, p.Variable))
		}
	}
}

// provenanceSections describes the commit and upload that an instance's or run's code came from. p may be nil.
func provenanceSections(p *model.Provenance, kind model.RunKind) []output.Section {
	if p == nil {
		return nil
	}

	commit := p.Commit
	upload := p.Upload
	if p.Branch != "" {
		commit += " on " + p.Branch
	}
	if p.IsDirty {
		commit += " (dirty)"
	}

	for _, text := range []*string{&commit, &upload} {
		if kind != model.KindJob && *text != "" {
			*text += " (at creation; syncs don't update it)"
		}
	}
	return []output.Section{{Label: "Commit", IsVerbatim: true, Text: commit}, {Label: "Upload", IsVerbatim: true, Text: upload}}
}
