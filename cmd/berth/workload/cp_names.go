package workload

import (
	"context"
	"fmt"
	"os"

	"berth/api/client"
	"berth/cmd/berth/cli"
)

// checkDistinctNames returns an error if two sources would be copied to the same name, so that one would replace the
// other. It returns the sources without those that were typed twice, as happens with "*.py train.py".
func checkDistinctNames(ctx context.Context, a *cli.App, cl *client.Client, sources []copySource) ([]copySource, error) {
	if len(sources) == 1 {
		return sources, nil
	}

	var distinct []copySource
	seen := map[copySource]bool{}
	takenBy := map[string]copySource{}
	for _, source := range sources {
		if seen[source] {
			continue
		}
		seen[source] = true
		distinct = append(distinct, source)

		names, err := namesAtDestination(ctx, a, cl, source)
		if err != nil {
			return nil, err
		}
		for _, name := range names {
			if other, taken := takenBy[name]; taken {
				return nil, cli.Usagef("%s and %s would both be copied to %.200q", other, source, name).
					Advise("Copy them one at a time, to different names or directories")
			}
			takenBy[name] = source
		}
	}
	return distinct, nil
}

// namesAtDestination returns the names that a copy of source creates in the destination directory.
func namesAtDestination(ctx context.Context, a *cli.App, cl *client.Client, source copySource) ([]string, error) {
	if source.name != contentsOnly && source.name != "/" {
		return []string{source.name}, nil
	}

	var names []string
	if source.isLocal() {
		entries, err := os.ReadDir(a.Env.Path(source.path))
		if err != nil {
			return nil, fmt.Errorf("copy: %w", err)
		}
		for _, entry := range entries {
			names = append(names, entry.Name())
		}
		return names, nil
	}

	dir, err := cl.Files(ctx, source.instance, source.path)
	if err != nil {
		return nil, err
	}
	if dir.Truncated {
		return nil, cli.Usagef("%s has too many files to check that they won't replace the other sources", source).
			Advise("Copy it separately")
	}
	for _, entry := range dir.Entries {
		names = append(names, entry.Name)
	}
	return names, nil
}
