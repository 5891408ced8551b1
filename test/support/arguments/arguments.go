// Package arguments finds commands and docs that put secrets on a command line, where any local user can read them.
package arguments

import (
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// These match the names of flags and arguments that take a secret.
var (
	secretFlag     = regexp.MustCompile(`(token|password|passwd|secret|credentials?|key)$`)
	secretArgument = regexp.MustCompile(`\b(TOKEN|PASSWORD|SECRET|CREDENTIALS?|KEY)\b`)
)

// OfCommands returns the arguments and flags of a program and its subcommands that appear to take a secret. It skips
// the flags named in harmless, which only look as if they take one.
func OfCommands(program *cobra.Command, harmless ...string) (found []string) {
	_, arguments, _ := strings.Cut(program.Use, " ")
	if secretArgument.MatchString(arguments) {
		found = append(found, program.CommandPath()+" "+arguments)
	}

	program.LocalFlags().VisitAll(func(f *pflag.Flag) {
		if !slices.Contains(harmless, f.Name) && secretFlag.MatchString(f.Name) && f.Value.Type() != "bool" {
			found = append(found, program.CommandPath()+" --"+f.Name)
		}
	})

	for _, c := range program.Commands() {
		found = append(found, OfCommands(c, harmless...)...)
	}
	return found
}

// leaks match command lines that pass a secret as an argument.
var leaks = []*regexp.Regexp{
	regexp.MustCompile(`\bjoin\s+\S+\s+["']?berth-(server|worker)-`),
	regexp.MustCompile(`(?i)(^|\s)--?[-\w]*(token|password|passwd|api-?key)(=|\s+)["']?[^\s"'<|-]`),
	regexp.MustCompile(`(?i)(^|\s)(--var|-e|--env)[\s=]+["']?\w*(token|key|password|secret)=`),
	regexp.MustCompile(`(?i)(^|\s)(-H|--header)[\s=]*["']?(authorization|x-api-key):`),
	// These programs take environment variables for the command they run as arguments.
	regexp.MustCompile(`(^|\s)(sudo|env|ssh|docker)\s[^|;#]*\b\w*(TOKEN|KEY|PASSWORD|SECRET)=`),
	// Ansible passes a task's environment as arguments to a shell.
	regexp.MustCompile(`(?i)^\s*environment:.*(token|key|password|secret)`),
}

// leakWords is a cheap filter: a line that contains none of these words skips the slow regexps. Whatever a regexp in
// leaks can match must therefore contain one of the words.
var leakWords = []string{"berth-", "token", "passw", "key", "secret", "authorization"}

// OfText returns the lines in text that put a secret on a command line.
func OfText(text string) (found []string) {
	for line := range strings.Lines(text) {
		lower := strings.ToLower(line)
		if !slices.ContainsFunc(leakWords, func(word string) bool { return strings.Contains(lower, word) }) {
			continue
		}

		for _, leak := range leaks {
			if leak.MatchString(line) {
				found = append(found, strings.TrimSpace(line))
				break
			}
		}
	}
	return found
}
