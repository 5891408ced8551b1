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

// Provenance is the record of which git commit and which upload the code of an instance or job came from.

// startProvenance starts comparing the files to upload with their git checkout, in the background. Call finish before
// sending r: it waits for the comparison and records the result in r.
func startProvenance(a *cli.App, files *folder.Selection, r *model.CreateInstanceRequest) (finish func()) {
	compare := sync.OnceValues(files.CompareWithGit)
	go compare() //nolint:errcheck // addProvenance gets the same result
	return func() { addProvenance(a, files, compare, r) }
}

// addProvenance records an upload's commit in the request, and warns about anything that a full git checkout would
// contain but the upload doesn't.
func addProvenance(
	a *cli.App, files *folder.Selection, compare func() (folder.Checkout, error), r *model.CreateInstanceRequest,
) {
	checkout, err := compare()
	if err != nil {
		a.WarnOnce("can't record the git commit: "+err.Error(), "")
	}

	gaps := []struct {
		names           []string
		problem, advice string
	}{
		{
			names:   checkout.EmptySubmodules,
			problem: "uploading empty submodules",
			advice:  "To fetch them: git submodule update --init --recursive",
		},
		{
			names:   checkout.LFSPointers,
			problem: "uploading Git LFS pointers instead of their content",
			advice:  "To fetch it: git lfs pull",
		},
		{
			names:   checkout.Sparse,
			problem: "skipping files outside your sparse checkout",
			advice:  "To include them: git sparse-checkout disable",
		},
		{
			names:   checkout.Ignored,
			problem: ".berthignore excludes files that git tracks",
			advice:  "If that's intended, start the rule with a slash, as in /videos or /**/*.mp4",
		},
	}
	for _, gap := range gaps {
		if len(gap.names) > 0 {
			a.WarnOnce(gap.problem+": "+summarizeNames(gap.names), gap.advice)
		}
	}

	if checkout.Commit == "" {
		return
	}

	// Record the commit.
	branch := checkout.Branch[:min(len(checkout.Branch), model.MaxName)]
	r.Provenance = &model.Provenance{
		Commit:  checkout.Commit,
		Branch:  strings.ToValidUTF8(branch, ""), // truncating may have split a character
		IsDirty: checkout.IsDirty,
	}

	// Some build plugins read a package's version from .git, unless an environment variable provides the version.
	for _, p := range files.VersionPlugins() {
		hasVersion := slices.ContainsFunc(r.Env, func(v process.EnvVar) bool {
			return strings.HasPrefix(v.Name, p.Variable)
		})
		if !hasVersion {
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

	if kind != model.KindJob {
		const caveat = " (at creation; syncs don't update it)"
		if commit != "" {
			commit += caveat
		}
		if upload != "" {
			upload += caveat
		}
	}

	return []output.Section{
		{Label: "Commit", IsVerbatim: true, Text: commit},
		{Label: "Upload", IsVerbatim: true, Text: upload},
	}
}
