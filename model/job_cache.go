package model

import (
	"slices"
	"strings"

	"berth/model/setupcache"
)

// Special values of the Cache option. Any other value names a cache that several repositories can share.
const (
	RepositoryCache = "repository" // stored as "" in a RunSpec
	NoCache         = "none"
)

// CacheScope says which of its owner's jobs share a cache with the instance. It's empty if the instance gets no cache.
func (i *Instance) CacheScope() string {
	switch {
	case i.Kind != KindJob:
		return "" // Other instances keep their home directory anyway.
	case i.Spec.Cache == NoCache:
		return ""
	case setupcache.IsCommand(i.Spec.Command):
		return "" // Whatever a setup downloads belongs in its image.
	case i.Spec.Cache != "":
		return "name " + i.Spec.Cache
	case i.LocalFolder.Repository == "":
		return ""
	}

	// A job that other people can reach doesn't get the repository's cache, because a web app might give them a shell.
	sharesWebApps := i.Spec.WebAccess != WebOwner || len(i.WebUsers) > 0
	publishesPort := slices.ContainsFunc(i.Spec.Ports, func(p Port) bool { return p.Publish })
	if sharesWebApps || publishesPort {
		return ""
	}
	return "repository " + i.LocalFolder.Repository
}

// CacheInstructions tell a node how much space its caches can use, and which ones to delete.
type CacheInstructions struct {
	// CountedMiB is the value of NodeFacts.CacheMiB that the scheduler is using.
	CountedMiB int64 `json:"counted_mib,omitempty"`
	// ExcessMiB is how much of CountedMiB is needed for volumes.
	ExcessMiB int64 `json:"excess_mib,omitempty"`
	// Generations holds the current cache generation of each owner who has cleared their caches.
	Generations map[string]string `json:"generations,omitempty"`
}

// IsCleared reports whether a cache's owner has cleared it, so that it will never be used again. id has the form
// OWNER-GENERATION-HASH.
func (o *CacheInstructions) IsCleared(id string) bool {
	owner, rest, _ := strings.Cut(id, "-")
	current, hasCleared := o.Generations[owner]
	return hasCleared && !strings.HasPrefix(rest, current+"-")
}

func validateCache(name string) error {
	switch name {
	case "":
		return nil
	case "true", "false", "on", "off", "yes", "no":
		// Treating these as names would make jobs share a cache by accident.
		return InvalidField("cache", "must be repository, none or a name for a shared cache (got %q)", name)
	}
	return ValidateLabel("cache", name, MaxSlug)
}
