package workload

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"berth/cmd/berth/cli"
	"berth/cmd/berth/quantity"
	"berth/internal/message"
	"berth/model"
)

// accessKey is the name of the --access flag, and of the matching key in berth.yaml.
const accessKey = "access"

const accessUsage = "grant access as `WHAT=WHO`: web=members|public|USER,... (web app), " +
	"results=members (results, metrics and job logs) or port:PORT=public (no login); WHAT=owner revokes it (repeatable)"

// accessFlag holds the values of --access. Each one replaces the access to one subject (the web app, the results or a
// port) and leaves the others alone.
type accessFlag []cli.Access

func (f *accessFlag) addFlag(c *cobra.Command) {
	c.Flags().Var(quantity.ListFlag((*[]cli.Access)(f), f.parse), accessKey, accessUsage)
}

func (f *accessFlag) parse(text string) ([]cli.Access, error) {
	a, err := cli.ParseAccess(text)
	if err != nil {
		return nil, err
	}
	if a.What == cli.AccessPort {
		if _, err := parsePortReference(a.Port); err != nil {
			return nil, err
		}
	}

	if f.has(a) {
		subject, _, _ := strings.Cut(text, "=")
		return nil, message.Errorf("%s specified twice", subject).
			Advise("To list several users, separate them with commas")
	}
	return []cli.Access{a}, nil
}

// has reports whether f already has a value for the same subject as a.
func (f *accessFlag) has(a cli.Access) bool {
	return slices.ContainsFunc(*f, func(other cli.Access) bool { return other.What == a.What && other.Port == a.Port })
}

// notOverriddenBy returns the values in f whose subject isn't in higher, which takes priority.
func (f *accessFlag) notOverriddenBy(higher accessFlag) accessFlag {
	return slices.DeleteFunc(slices.Clone(*f), higher.has)
}

// applyToRequest applies the values to a request for a new instance. r.Ports must already include the ports from both
// berth.yaml and the command line.
func (f *accessFlag) applyToRequest(r *model.CreateInstanceRequest) (err error) {
	for _, a := range *f {
		switch a.What {
		case cli.AccessWeb:
			r.WebAccess = model.WebAccess(a.Who)
			r.WebUsers = a.Users
		case cli.AccessResults:
			r.ResultsAccess = model.ResultsAccess(a.Who)
		default: // a port
			r.Ports, err = withPortAccess(r.Ports, a)
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// applyToChange applies the values to a request that updates an existing instance.
func (f *accessFlag) applyToChange(change *model.UpdateInstanceRequest) error {
	for _, a := range *f {
		switch a.What {
		case cli.AccessWeb:
			users := append([]string{}, a.Users...) // never nil, which would be sent as JSON null
			change.WebAccess = model.WebAccess(a.Who)
			change.WebUsers = &users
		case cli.AccessResults:
			change.ResultsAccess = model.ResultsAccess(a.Who)
		default: // a port
			port, err := parsePortReference(a.Port)
			if err != nil {
				return err
			}
			if change.PortAccess == nil {
				change.PortAccess = map[string]string{}
			}
			change.PortAccess[cmp.Or(port.Number, port.Name)] = a.Who
		}
	}
	return nil
}

// withPortAccess returns a copy of ports with a applied, which makes one port public or private. a.Port is the port's
// name, its number, or a full definition such as web:8080, which replaces the listed one.
//
// An entry in ports can be a name without a number. Its only purpose is to publish a port that's defined elsewhere,
// such as in a template, so it's dropped if it isn't public.
func withPortAccess(ports []model.Port, a cli.Access) ([]model.Port, error) {
	port, err := parsePortReference(a.Port)
	if err != nil {
		return nil, err
	}
	port.Publish = a.Who == cli.WhoPublic
	makePrivate := !port.Publish
	isDefinition := strings.ContainsAny(a.Port, ":/") // more than a bare name or number

	ports = slices.Clone(ports)
	at := slices.IndexFunc(ports, func(p model.Port) bool { return p.Name == port.Name || p.Number == a.Port })
	if listed := at >= 0; listed {
		if isDefinition {
			ports[at] = port
		} else {
			ports[at].Publish = port.Publish
		}
		if makePrivate && ports[at].Protocol == "SSH" {
			return nil, cli.Usagef(
				"can't make port %s private: SSH ports are always published and require a key", a.Port)
		}
	} else {
		// Add the port. A name or a number is enough to publish it, but making it private takes a full definition.
		if makePrivate && port.Number == "" {
			return nil, cli.Usagef("can't make port %s private: port number required", a.Port).
				Advise("To override a template's port, use --access port:%s:NUMBER=owner", a.Port)
		}
		if makePrivate && !isDefinition {
			return nil, cli.Usagef("can't make port %s private: no such port", a.Port).
				Advise("To override a template's port, use --access port:NAME:%s=owner", a.Port)
		}
		ports = append(ports, port)
	}

	return slices.DeleteFunc(ports, func(p model.Port) bool { return p.Number == "" && !p.Publish }), nil
}

// grants returns the values that give access to other people, in the syntax of --access.
func (f *accessFlag) grants() (texts []string) {
	for _, a := range *f {
		switch {
		case a.Users != nil: // web=USER,...
			texts = append(texts, cli.AccessGrants(model.WebOwner, a.Users, model.ResultsOwner, nil)...)
		case a.Who != cli.WhoOwner:
			subject := strings.TrimSuffix(a.What+":"+a.Port, ":")
			texts = append(texts, subject+"="+a.Who)
		}
	}
	return texts
}

// grantsText says who has access to an instance, in the syntax of --access.
func grantsText(i *model.Instance) string { return strings.Join(grantsOf(i), " ") }

// grantsOf returns the access that an instance gives to people other than its owner, as values of --access.
func grantsOf(i *model.Instance) []string {
	var web model.WebAccess
	if i.ChangeableOptions != nil {
		web = i.WebAccess
	}
	return cli.AccessGrants(web, i.WebUsers, i.ResultsAccess, i.PublicPorts)
}

// publicText lists the parts of an instance that can be reached without logging in, such as "web,port:80".
func publicText(i *model.Instance) string {
	var subjects []string
	for _, grant := range grantsOf(i) {
		if subject, public := strings.CutSuffix(grant, "="+cli.WhoPublic); public {
			subjects = append(subjects, subject)
		}
	}
	return strings.Join(subjects, ",")
}
