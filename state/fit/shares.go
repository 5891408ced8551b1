package fit

import (
	"slices"
	"strings"

	"berth/model"
)

// Shares names the shared directories ("shares") of a node that a run mounts, and the workspace that must be allowed to
// use them. Runs with equal values fit on the same nodes.
type Shares struct {
	names           string // separated by spaces; empty: the run needs none
	workspace, slug string
	slugUnconfirmed bool
}

// SharesOf returns the shares that a run of a workspace needs. w may be nil.
func SharesOf(w *model.Workspace, mounts []model.ShareMount) Shares {
	if len(mounts) == 0 {
		return Shares{}
	}

	names := make([]string, len(mounts))
	for i, m := range mounts {
		names[i] = m.Name
	}

	slices.Sort(names)
	s := Shares{names: strings.Join(names, " ")}
	if w != nil {
		s.workspace = w.ID
		s.slug = w.Slug
		s.slugUnconfirmed = w.SlugUnconfirmed
	}
	return s
}

// Names returns the names of the shares in alphabetical order.
func (s Shares) Names() []string { return strings.Fields(s.names) }

// UnconfirmedSlug returns the slug (short name) of the workspace if a user has chosen it and no cluster admin has
// confirmed it, else "". Such a slug gives no access to shares: a user could choose a slug that a share allows.
func (s Shares) UnconfirmedSlug() string {
	if s.slugUnconfirmed {
		return s.slug
	}
	return ""
}

// Allowed returns the shares of a node that the workspace may use.
func (s Shares) Allowed(onNode []model.Share) (allowed []model.Share) {
	w := &model.Workspace{ID: s.workspace, Slug: s.slug, SlugUnconfirmed: s.slugUnconfirmed}
	for i := range onNode {
		if onNode[i].Allows(w) {
			allowed = append(allowed, onNode[i])
		}
	}
	return allowed
}

// Check returns the first problem with the shares of a node, and the share that has the problem. For
// ShareMissing, only the name of the share is set.
func (s Shares) Check(onNode []model.Share) (Problems, model.Share) {
	if s.names == "" {
		return 0, model.Share{}
	}

	allowed := s.Allowed(onNode)
	unavailable := model.Share{}
	for _, name := range s.Names() {
		i := slices.IndexFunc(allowed, func(o model.Share) bool { return o.Name == name })
		if i < 0 {
			return ShareMissing, model.Share{Name: name}
		}
		if allowed[i].Problem != "" && unavailable.Name == "" {
			unavailable = allowed[i]
		}
	}
	return when(unavailable.Name != "", ShareUnavailable), unavailable
}
