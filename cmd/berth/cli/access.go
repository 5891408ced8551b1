package cli

import (
	"fmt"
	"slices"
	"strings"

	"berth/model"
)

// The --access flag says who can reach a part of an instance or job: its web app, its results or one of its ports.
// Each value has the form WHAT=WHO, such as web=members. These are the values of WHAT.
const (
	AccessWeb     = "web"
	AccessResults = "results"
	AccessPort    = "port"
)

// The values of WHO that aren't user names.
const (
	WhoOwner   = "owner"
	WhoMembers = "members"
	WhoPublic  = "public"
)

// userPrefix marks a name as a user name. Users who happen to be called owner, members or public need it.
const userPrefix = "user:"

var accessGroups = []string{WhoOwner, WhoMembers, WhoPublic}

// accessForms holds the valid syntax for each WHAT, for use in error messages.
var accessForms = map[string]string{
	AccessWeb:     "web=owner|members|public|USER,...",
	AccessResults: "results=owner|members",
	AccessPort:    "port:PORT=owner|public",
}

// Access is one parsed value of --access.
type Access struct {
	What string

	// Port is a port in the syntax of --ports, or a port's name. It's set only if What is AccessPort.
	Port string

	// Who is WhoOwner, WhoMembers or WhoPublic. It's WhoOwner if Users is set.
	Who string

	// Users lists the individual users who get access. It can be set only if What is AccessWeb.
	Users []string
}

// ParseAccess parses a value of --access, which has the form WHAT=WHO.
func ParseAccess(text string) (Access, error) {
	subject, who, hasWho := strings.Cut(text, "=")
	what, port, hasPort := strings.Cut(subject, ":")
	a := Access{What: what, Port: port, Who: who}

	// "port" requires a ":PORT" suffix, and the other values of WHAT can't have one.
	portOK := !hasPort
	if what == AccessPort {
		portOK = port != ""
	}
	if !hasWho || accessForms[what] == "" || !portOK {
		return a, fmt.Errorf("invalid value %q (expected %s, %s or %s)",
			text, accessForms[AccessWeb], accessForms[AccessResults], accessForms[AccessPort])
	}
	if strings.Contains(who, "=") || strings.Contains(port, ",") {
		return a, fmt.Errorf("%q has more than one access rule (specify each one separately)", text)
	}

	if groupAllowed(what, who) {
		return a, nil
	}

	// Anything else must be a list of users, which only the web app supports.
	if what != AccessWeb || who == "" {
		return a, fmt.Errorf("invalid value %q (expected %s)", text, accessForms[what])
	}
	a.Who = WhoOwner
	for name := range strings.SplitSeq(who, ",") {
		name = strings.TrimSpace(name)
		if slices.Contains(accessGroups, name) {
			return a, fmt.Errorf("can't use %s in a list of users (for a user with that name, write %s%[1]s)",
				name, userPrefix)
		}

		name = strings.TrimPrefix(name, userPrefix)
		if name == "" {
			return a, fmt.Errorf("empty username (expected %s)", accessForms[what])
		}
		a.Users = append(a.Users, name)
	}
	return a, nil
}

// groupAllowed reports whether who is a group that can be given access to what.
func groupAllowed(what, who string) bool {
	switch who {
	case WhoOwner:
		return true
	case WhoMembers:
		return what != AccessPort
	case WhoPublic:
		return what != AccessResults
	}
	return false
}

// AccessGrants lists everything that is open to someone other than the owner, formatted as values of --access. It's the
// inverse of ParseAccess.
func AccessGrants(web model.WebAccess, webUsers []string, results model.ResultsAccess, publicPorts []string) []string {
	var grants []string
	ownerOnly := web == model.WebOwner || web == WhoOwner // model.WebOwner is the empty string
	if !ownerOnly {
		grants = append(grants, AccessWeb+"="+string(web))
	}

	if len(webUsers) > 0 {
		names := slices.Clone(webUsers)
		for i, name := range names {
			if slices.Contains(accessGroups, name) || strings.HasPrefix(name, userPrefix) {
				names[i] = userPrefix + name
			}
		}
		grants = append(grants, AccessWeb+"="+strings.Join(names, ","))
	}

	if results == model.ResultsMembers {
		grants = append(grants, AccessResults+"="+WhoMembers)
	}

	for _, name := range publicPorts {
		grants = append(grants, AccessPort+":"+name+"="+WhoPublic)
	}
	return grants
}
