package native

import (
	"context"
	"iter"
	"strings"

	"berth/api"
	"berth/cluster/notify/send"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// A notification target is a chat, mailbox or webhook that a user's notifications are sent to. Its URL is a secret, so
// it's stored encrypted (sealed), along with a fingerprint that lets the state recognize duplicates.

type addTargetInput struct {
	Body model.AddTargetRequest
}

type targetInput struct {
	Target string `path:"id" doc:"target ID, or the name of one of your targets"`
}

type getTargetInput struct {
	Target string `path:"id" doc:"target ID, or the name of one of your targets"`
	api.ReadOptions
}

func registerNotifications(r *api.Router) {
	api.AddRoute(r, "GET /notification-targets", "list-notification-targets",
		"List your notification targets, oldest first. URLs are omitted. Cluster admins see all users' targets",
		listTargets)
	api.AddObject(r, "POST /notification-targets", "add-notification-target",
		"Add a chat, email or webhook target for your notifications. It expires with the credentials used to add it. "+
			"A webhook's signing secret is returned only in this response", addTarget, api.ReturnCreated)
	api.AddObject(r, "GET /notification-targets/{id}", "get-notification-target",
		"Get a notification target (the URL is omitted)", getTarget)
	api.AddObject(r, "POST /notification-targets/{id}/test", "test-notification-target",
		"Send a test notification. Poll the target until pending_test is cleared, then check last_error",
		testTarget, api.Conditional)
	api.AddRoute(r, "DELETE /notification-targets/{id}", "remove-notification-target",
		"Remove a notification target and its pending notifications", removeTarget, api.Conditional)
}

// visibleTargets returns the notification targets that the caller can see.
func visibleTargets(v *api.View) iter.Seq[*model.NotificationTarget] {
	return api.Filter(v.Targets(), func(t *model.NotificationTarget) bool {
		return state.MaySeeTarget(v.Caller.StateCaller(), t)
	})
}

func listTargets(_ context.Context, v *api.View, in *api.Paging) (*api.PageResponse[model.NotificationTarget], error) {
	key := func(t *model.NotificationTarget) string { return t.ID }
	return api.Paginate(v, "notification targets", in, visibleTargets(v), key)
}

// findTarget returns a target by ID, or one of the caller's targets by name. Targets added with credentials for
// different workspaces can share a name, in which case the one for the caller's current workspace wins.
func findTarget(v *api.View, ref string) (*model.NotificationTarget, error) {
	found, err := api.Find(v, func() (named *model.NotificationTarget) {
		for t := range visibleTargets(v) {
			if t.ID == model.CanonicalID(ref) {
				return t
			}
			nameMatches := t.Name == ref && t.User == v.Caller.User
			if nameMatches && (named == nil || t.Workspace == v.Caller.Workspace) {
				named = t
			}
		}
		return named
	})
	if err != nil || found != nil {
		return found, err
	}

	// ref may be a target's secret URL, which the error must not repeat.
	if strings.ContainsAny(ref, ":@") {
		ref = "…"
	}
	return nil, model.Errorf(model.CodeNotFound, "notification target %.40q not found", ref).
		Advise("To list your targets: `berth notify ls`")
}

func getTarget(_ context.Context, v *api.View, in *getTargetInput) (*model.NotificationTarget, error) {
	return findTarget(v, in.Target)
}

func addTarget(ctx context.Context, v *api.View, in *addTargetInput) (*model.AddedTarget, error) {
	url := model.NewSecret(strings.TrimSpace(in.Body.URL))
	parsed, err := v.Sender().Parse(url)
	if err != nil {
		return nil, err
	}

	to := model.Destination{Service: parsed.Service, Address: parsed.Address, Fingerprint: fingerprintURL(v, url)}
	to.URL, err = v.Service.Cluster.Seal(url)
	if err != nil {
		return nil, err
	}

	var secret string
	if to.Service == send.Webhook {
		secret = send.NewSigningSecret()
		sealed, err := v.Service.Cluster.Seal(model.NewSecret(secret))
		if err != nil {
			return nil, err
		}
		to.SigningSecret = &sealed
	}

	// The state also validates the notification kinds (On) and the name, but even a rejected command stays in the Raft
	// log. Check them here first, in case the user put the secret URL in one of these fields by mistake. Passing
	// isAdmin accepts every valid kind, and leaves the permission check to the state.
	if _, err := model.ChooseNotificationKinds(in.Body.On, true /* isAdmin */); err != nil {
		return nil, err
	}
	if name := in.Body.Name; name != "" && model.ValidateLabel("name", name, model.MaxSlug) != nil {
		return nil, model.InvalidField("name",
			"must be up to %d lowercase letters, digits and hyphens, and can't start or end with a hyphen",
			model.MaxSlug)
	}

	cmd := &state.AddTarget{Name: in.Body.Name, On: in.Body.On, Destination: to}

	// If this request is a retry, propose returns the first request's signing secret instead of the new one.
	propose := v.SecretProposer(ctx)
	res, secret, err := propose(cmd, secret)
	if err != nil {
		return nil, err
	}

	added, err := findTarget(v, res.Object)
	if err != nil {
		return nil, err
	}
	return &model.AddedTarget{NotificationTarget: *added, Secret: secret}, nil
}

// fingerprintPurpose selects the derived keys that sign URL fingerprints.
const fingerprintPurpose = "notification targets"

// fingerprintURL returns the fingerprint of one of the caller's URLs, which is a signature of the user and the URL. The
// state finds duplicates by comparing fingerprints as strings. So if the caller has already added the URL, this returns
// the existing fingerprint, even if an older key signed it.
func fingerprintURL(v *api.View, url model.Secret) string {
	keys := v.Service.Cluster.DeriveKeys(fingerprintPurpose)
	data := v.Caller.User + "\x00" + url.Reveal()
	for t := range v.Targets() {
		if t.User == v.Caller.User && t.Workspace == v.Caller.Workspace && keys.Verify(data, t.Fingerprint) == nil {
			return t.Fingerprint
		}
	}
	return keys.Newest().Sign(data)
}

func testTarget(ctx context.Context, v *api.View, in *targetInput) (*model.NotificationTarget, error) {
	t, err := findTarget(v, in.Target)
	if err != nil {
		return nil, err
	}
	if _, err := v.Propose(ctx, &state.TestTarget{ID: t.ID}); err != nil {
		return nil, err
	}
	return findTarget(v, t.ID)
}

func removeTarget(ctx context.Context, v *api.View, in *targetInput) (*struct{}, error) {
	// ProposeDeletion returns findErr, unless this request is a retry of one that already removed the target.
	t, findErr := findTarget(v, in.Target)
	return nil, v.ProposeDeletion(ctx, findErr, func() state.Command { return &state.RemoveTarget{ID: t.ID} })
}

// warnAboutTargets warns the caller about any of their own targets that aren't receiving notifications.
func warnAboutTargets(v *api.View, s *model.Overview) {
	for t := range visibleTargets(v) {
		if t.User != v.Caller.User {
			continue
		}

		about := model.StatusWarning{
			Severity: model.SeverityWarning,
			Code:     "notifications_fail",
			Kind:     "cluster",
			More:     "berth notify ls",
		}

		switch {
		case t.HasExpired(v.Now()):
			warn(s, about, message.New(
				"notification target %s expired because the credentials used to add it are no longer valid", t.Name).
				Advise("To add it again: `berth notify add`"))
		case t.LastError != "":
			warn(s, about, message.New("notification target %s has been failing since %s: %s",
				t.Name, words.Time(t.FailingSince), t.LastError).
				Advise("To test it: `berth notify test %s`", t.Name))
		}
	}
}
