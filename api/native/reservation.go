package native

import (
	"cmp"
	"context"
	"slices"

	"berth/api"
	"berth/internal/message"
	"berth/internal/words"
	"berth/model"
	"berth/state"
)

// A reservation sets GPUs aside for a period of time. Its holder is a user or a whole workspace. Someone else's run is
// "in the way" if it will have to be stopped when that period starts.

// ReservationTarget identifies a reservation in a request's path.
type ReservationTarget struct {
	ID string `path:"id" doc:"reservation ID or name"`
}

type reservationInput struct {
	ReservationTarget
	api.ReadOptions
}

type createReservationInput struct {
	WorkspaceHeader string `header:"X-Berth-Workspace" doc:"workspace ID or slug, used if the body doesn't specify one"`
	Body            model.CreateReservationRequest
}

type updateReservationInput struct {
	ReservationTarget
	Body model.UpdateReservationRequest
}

func registerReservations(r *api.Router) {
	api.AddRoute(r, "GET /reservations", "list-reservations",
		"List current and upcoming reservations, oldest first", listReservations)
	api.AddObject(r, "POST /reservations", "create-reservation",
		"Reserve GPUs for a user or workspace. Runs that block the reservation get a warning and are stopped when it starts",
		createReservation, api.ReturnCreated)
	api.AddObject(r, "GET /reservations/{id}", "get-reservation",
		"Get a reservation and the runs blocking it", api.WithTarget(getReservation))
	api.AddObject(r, "PATCH /reservations/{id}", "update-reservation",
		"Update a reservation's period, GPU count or holder. It keeps the same GPUs where possible",
		api.WithTarget(updateReservation), api.Conditional)
	api.AddRoute(r, "DELETE /reservations/{id}", "delete-reservation",
		"Cancel or end a reservation. The holder's runs continue", deleteReservation, api.Conditional)
}

// Find returns the reservation. All users see all reservations, because a reservation can delay any run.
func (t ReservationTarget) Find(v *api.View) (*model.Reservation, error) {
	r, err := api.Find(v, func() *model.Reservation { return state.FindReservation(v.View, model.CanonicalID(t.ID)) })
	if r != nil || err != nil {
		return r, err
	}
	return nil, model.Errorf(model.CodeNotFound, "reservation %q not found or already ended", t.ID).
		Advise("To list reservations: `berth admin reservation ls`")
}

func listReservations(_ context.Context, v *api.View, in *api.Paging) (*api.PageResponse[model.Reservation], error) {
	var all []*model.Reservation
	for r := range state.Reservations(v.View) {
		all = append(all, presentReservation(v, r))
	}
	return api.Paginate(v, "reservations", in, slices.Values(all), func(r *model.Reservation) string { return r.ID })
}

func getReservation(
	_ context.Context, v *api.View, r *model.Reservation, _ *reservationInput,
) (*model.Reservation, error) {
	return presentReservation(v, r), nil
}

// presentReservation returns a copy of a reservation that lists the runs in its way. It hides the holder if the caller
// can't see that workspace.
func presentReservation(v *api.View, r *model.Reservation) *model.Reservation {
	out := *r
	if v.CanSee(r.Workspace) {
		out.Note = v.Costs(v.Now()).FindObstacle(r)
	} else {
		out.Workspace = ""
		out.User = ""
		out.CreatedBy = ""
	}

	for _, reserved := range r.Nodes {
		for run := range v.NodeRuns(reserved.Node) {
			if run.InTheWayOf != r.ID || !run.Phase.IsActive() {
				continue
			}
			name, owner := nameOfRun(v, run)
			if name == "" {
				continue // the caller can't see this run
			}

			out.InTheWay = append(out.InTheWay, model.RunInTheWay{
				Run:       run.ID,
				Instance:  run.Instance,
				Name:      name,
				Workspace: run.Workspace,
				User:      owner,
				Kind:      run.Kind,
				EndsAt:    run.Warnings.Of(model.ReasonReserved).EndsAt,
			})
		}
	}
	return &out
}

// warnAboutReservations adds a warning for each reservation whose holder won't be able to use all of the reserved GPUs.
// It adds an informational entry for each of the remaining active reservations.
func warnAboutReservations(v *api.View, s *model.Overview) {
	for r := range state.Reservations(v.View) {
		about := model.StatusWarning{
			Severity: model.SeverityWarning,
			Code:     "reservation",
			Reason:   r.Name,
			Kind:     "reservation",
			ID:       r.ID,
			Name:     r.Name,
			More:     "berth admin reservation get " + r.Name,
		}

		problem := cmp.Or(r.Problem, presentReservation(v, r).Note) // Note names an obstacle, such as a low budget
		switch {
		case problem != "":
			warn(s, about, message.New("reservation %s (%s): %s", r.Name, r.Period(), problem))
		case r.IsActive:
			about.Severity = model.SeverityInfo
			warn(s, about, message.New("reservation %s has %s reserved until %s",
				r.Name, words.Count(r.GPUCount, "GPU"), words.Time(r.Until)).
				Advise("For details: `%s`", about.More))
		}
	}
}

func createReservation(ctx context.Context, v *api.View, in *createReservationInput) (*model.Reservation, error) {
	// A retry with the same Idempotency-Key gets the reservation from the first request.
	earlier, err := v.ReplayedResult(ctx)
	if err != nil {
		return nil, err
	}
	if earlier != nil {
		return describeReservation(v, earlier.Object)
	}

	cmd, err := newCreateReservation(v, in)
	if err != nil {
		return nil, err
	}
	if in.Body.DryRun {
		return tryNewReservation(v, cmd)
	}

	res, err := v.Propose(ctx, cmd)
	if err != nil {
		return nil, err
	}
	return describeReservation(v, res.Object)
}

// describeReservation looks up a reservation and presents it to the caller.
func describeReservation(v *api.View, id string) (*model.Reservation, error) {
	r, err := ReservationTarget{ID: id}.Find(v)
	if err != nil {
		return nil, err
	}
	return presentReservation(v, r), nil
}

func newCreateReservation(v *api.View, in *createReservationInput) (*state.CreateReservation, error) {
	req := &in.Body
	hasUntil := !req.Until.IsZero()
	hasDuration := req.DurationSeconds != 0
	if hasUntil == hasDuration {
		return nil, model.InvalidField("until", "set either until or duration_seconds")
	}

	from, err := model.StoredTime("from", req.From)
	if err != nil {
		return nil, err
	}
	until, err := model.StoredTime("until", req.Until)
	if err != nil {
		return nil, err
	}
	w, err := findHolderWorkspace(v, cmp.Or(req.Workspace, in.WorkspaceHeader), req.User)
	if err != nil {
		return nil, err
	}

	cmd := &state.CreateReservation{
		Name:      req.Name,
		Workspace: w.ID,
		User:      req.User,
		GPUCount:  req.GPUCount,
		GPUType:   req.GPUType,
		From:      from,
		Until:     until,
		Seconds:   req.DurationSeconds,
		Preferred: req.PreferredGPUs,
	}

	// A request that names no holder at all reserves the GPUs for the caller.
	if req.Workspace == "" {
		cmd.User = cmp.Or(req.User, v.Caller.User)
	}

	if req.Node != "" {
		n, err := v.FindNode(req.Node)
		if err != nil {
			return nil, AsInvalidField("node", err)
		}
		cmd.Node = n.ID
	}
	return cmd, nil
}

// findHolderWorkspace returns the workspace that a new reservation belongs to, which is the one that ref names. If ref
// is empty and user belongs to just one workspace, it returns that one. Failing that, it returns the default workspace.
func findHolderWorkspace(v *api.View, ref, user string) (*model.Workspace, error) {
	if ref != "" || user == "" {
		return v.FindWorkspace(ref)
	}

	var own []*model.Member
	for m := range v.Memberships(user) {
		w := v.VisibleWorkspace(m.Workspace)
		if m.Role != "" && w != nil && !w.IsArchived() {
			own = append(own, m)
		}
	}

	// If there's a choice, ignore the workspaces that the user was added to without being asked.
	if len(own) > 1 {
		own = slices.DeleteFunc(own, func(m *model.Member) bool { return m.IsUnsolicited })
	}
	if len(own) == 1 {
		ref = own[0].Workspace
	}
	return v.FindWorkspace(ref)
}

// tryNewReservation returns the reservation that cmd would create, for a dry run. The result has no ID.
func tryNewReservation(v *api.View, cmd *state.CreateReservation) (*model.Reservation, error) {
	cmd.ID = "dry-run"
	r, err := tryReservation(v, cmd, cmd.ID)
	if err != nil {
		return nil, err
	}

	r.ID = ""
	r.Name = cmd.Name
	r.ModifyIndex = 0
	return r, nil
}

// tryReservation returns a reservation as it would be after a command, without proposing the command.
func tryReservation(v *api.View, cmd state.Command, id string) (*model.Reservation, error) {
	after, err := v.TryReservation(cmd, v.Caller.StateCaller(), v.Now())
	if err != nil {
		return nil, err
	}
	viewAfter := *v
	viewAfter.View = after
	return presentReservation(&viewAfter, state.FindReservation(after, id)), nil
}

func updateReservation(
	ctx context.Context, v *api.View, r *model.Reservation, in *updateReservationInput,
) (*model.Reservation, error) {
	if err := api.RefuseChanges(ctx, r, "create a new reservation", "id", "name", "gpu_type", "node"); err != nil {
		return nil, err
	}

	cmd, err := newUpdateReservation(v, r.ID, &in.Body)
	if err != nil {
		return nil, err
	}

	if in.Body.DryRun {
		tried, err := tryReservation(v, cmd, r.ID)
		if err != nil {
			return nil, err
		}
		tried.ModifyIndex = r.ModifyIndex
		return tried, nil
	}

	if _, err := v.Propose(ctx, cmd); err != nil {
		return nil, err
	}
	return describeReservation(v, r.ID)
}

func newUpdateReservation(
	v *api.View, id string, req *model.UpdateReservationRequest,
) (*state.UpdateReservation, error) {
	if !req.From.IsZero() && req.StartsNow {
		return nil, model.InvalidField("from", "set either from or starts_now")
	}
	if !req.Until.IsZero() && req.DurationSeconds != 0 {
		return nil, model.InvalidField("until", "set either until or duration_seconds")
	}

	var workspaceID string
	if req.Workspace != "" {
		w, err := v.FindWorkspace(req.Workspace)
		if err != nil {
			return nil, err
		}
		workspaceID = w.ID
	}

	from, err := model.StoredTime("from", req.From)
	if err != nil {
		return nil, err
	}
	until, err := model.StoredTime("until", req.Until)
	if err != nil {
		return nil, err
	}

	return &state.UpdateReservation{
		ID:        id,
		Workspace: workspaceID,
		User:      req.User,
		GPUCount:  req.GPUCount,
		From:      from,
		StartsNow: req.StartsNow,
		Until:     until,
		Seconds:   req.DurationSeconds,
	}, nil
}

func deleteReservation(ctx context.Context, v *api.View, in *ReservationTarget) (*struct{}, error) {
	// Don't fail yet if the reservation is missing: this may be a retry of a request that already deleted it.
	// ProposeDeletion succeeds in that case, and otherwise returns findErr. It builds the command only if r was found.
	r, findErr := in.Find(v)
	return nil, v.ProposeDeletion(ctx, findErr, func() state.Command { return &state.DeleteReservation{ID: r.ID} })
}
