//go:build ruleguard

// Package lint has the project's own checks for golangci-lint, which loads them through gocritic's ruleguard.
package lint

import "github.com/quasilyte/go-ruleguard/dsl"

// errorsInOr reports cmp.Or over calls that return errors. Such code looks as if it stops at the first failure, but Go
// evaluates every argument before calling cmp.Or.
func errorsInOr(m dsl.Matcher) {
	m.Match(`cmp.Or($*_, $_($*_), $*_)`, `cmp.Or[error]($*_, $_($*_), $*_)`).
		Where(m["$$"].Type.Implements(`error`)).
		Report(`cmp.Or runs every call, even after one has failed: return early, or use errors.Join if all must run`)
}
