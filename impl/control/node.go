package control

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lacewing-mqtt/lacewing/config"
	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/raftstore"
)

// NodeStatus implements node_status.
func (h *handlers) NodeStatus(context.Context, api.NodeStatusRequestObject) (api.NodeStatusResponseObject, error) {
	return api.NodeStatus200JSONResponse(h.o.Node.Status()), nil
}

// StoreStatus implements store_status.
func (h *handlers) StoreStatus(ctx context.Context, _ api.StoreStatusRequestObject) (api.StoreStatusResponseObject, error) {
	st, err := h.o.Services().Nodes.Storage(ctx)
	if err != nil {
		return nil, err
	}
	out := api.StoreStatus200JSONResponse{
		Durability: api.StoreStatusDurability(st.Durability), Promise: st.Promise,
		Bytes: st.Bytes, MaxBytes: st.MaxBytes, LiveBytes: st.LiveBytes, Segments: st.Segments, Staged: st.Staged, Committed: st.Committed,
		Commits: st.Commits, Changes: st.Changes, CommittedBytes: st.CommittedBytes, Syncs: st.Syncs, SyncSeconds: st.SyncTime.Seconds(),
		RewrittenBytes: st.RewrittenBytes, Faults: st.Faults,
		PageBytes: &st.PageBytes, ReservedBytes: &st.ReservedBytes, CopiesBytes: new(h.o.Node.CopiesBytes()),
		GroupP50: st.GroupSizes.Quantile(0.5), GroupP99: st.GroupSizes.Quantile(0.99),
		CommitP50Seconds: st.CommitTimes.Quantile(0.5) / 1e6, CommitP99Seconds: st.CommitTimes.Quantile(0.99) / 1e6,
	}
	if st.Fault != "" {
		out.Error = &st.Fault
	}
	return out, nil
}

// Reload implements reload.
func (h *handlers) Reload(ctx context.Context, request api.ReloadRequestObject) (api.ReloadResponseObject, error) {
	var what []string
	if request.Params.What != nil {
		for _, w := range *request.Params.What {
			what = append(what, string(w))
		}
	}
	ctx, notes := admin.WithAbsent(ctx)
	read, err := h.o.Node.Reload(ctx, what...)
	if err != nil {
		if len(read) > 0 {
			err = fmt.Errorf("%w; reloaded: %s", err, strings.Join(read, ", "))
		}
		return api.Reload409JSONResponse{RefusedJSONResponse: refused(err)}, nil
	}
	out := api.Reload200JSONResponse{Reloaded: read, Warnings: notes.Warnings(), SkippedFile: conv.NonZero(h.o.Node.EditedConfigFile())}
	if slices.Contains(read, string(api.Acl)) {
		out.Acl = new(h.o.Node.ACLFile())
	}
	return out, nil
}

// EffectiveConfigs implements effective_configs.
func (h *handlers) EffectiveConfigs(ctx context.Context, _ api.EffectiveConfigsRequestObject) (api.EffectiveConfigsResponseObject, error) {
	h.latest(ctx)
	out := api.EffectiveConfigs200JSONResponse{}
	pending := h.o.Node.Pending()
	for _, v := range h.o.Node.Config().Values() {
		row := api.EffectiveConfig{
			Key: v.Key, Value: v.Text, Origin: api.EffectiveConfigOrigin(v.Origin.String()), Source: v.Source, Hot: v.Hot,
			About: v.Row.Doc, App: v.Row.App, Words: allowedValues(v.Row),
		}
		if c, waits := pending[v.Key]; waits {
			row.Value, row.Pending = c.Old, &c.New
		}
		out = append(out, row)
	}
	return out, nil
}

// allowedValues returns the values of a boolean or enum key, and nil for any other key.
func allowedValues(k *config.Key) []string {
	switch k.Type {
	case config.Flag:
		return []string{"true", "false"}
	case config.Enum:
		return k.Enum
	}
	return nil
}

// Backup implements backup.
func (h *handlers) Backup(ctx context.Context, _ api.BackupRequestObject) (api.BackupResponseObject, error) {
	h.Latest(ctx)
	var text bytes.Buffer
	if err := h.o.Services().Backups.WriteMetadata(ctx, &text); err != nil {
		return api.Backup409JSONResponse{RefusedJSONResponse: refused(err)}, nil
	}
	return api.Backup200ApplicationoctetStreamResponse{Body: &text, ContentLength: int64(text.Len())}, nil
}

// Restore implements restore.
func (h *handlers) Restore(ctx context.Context, request api.RestoreRequestObject) (api.RestoreResponseObject, error) {
	err := h.o.Services().Backups.RestoreMetadata(ctx, request.Body)
	if errors.Is(err, raftstore.ErrNotLeader) {
		err = notLeaderError(h.o.Services().Cluster.Members()[h.o.Store().Leader()])
	}
	if err != nil {
		return api.Restore409JSONResponse{RefusedJSONResponse: refused(err)}, nil
	}
	return api.Restore204Response{}, nil
}

// notLeaderError tells the operator where to run a restore. leader is the leader's name, or "" if it is unknown.
func notLeaderError(leader string) error {
	if leader == "" {
		return errors.New("a backup must be restored on the leader, and the cluster currently has none")
	}
	return fmt.Errorf("this node is not the leader: restore the backup on %s", leader)
}

// SetPassword implements set_password.
func (h *handlers) SetPassword(ctx context.Context, request api.SetPasswordRequestObject) (api.SetPasswordResponseObject, error) {
	switch err := h.o.Store().SetUserPassword(ctx, request.Name, request.Body.Password); {
	case errors.Is(err, raftstore.ErrNotFound):
		return api.SetPassword404JSONResponse{Message: "no admin user with that name"}, nil
	case err != nil:
		return api.SetPassword409JSONResponse{RefusedJSONResponse: refused(err)}, nil
	}
	return api.SetPassword204Response{}, nil
}

// ListPlugins implements list_plugins.
func (h *handlers) ListPlugins(ctx context.Context, _ api.ListPluginsRequestObject) (api.ListPluginsResponseObject, error) {
	h.latest(ctx)
	out := api.ListPlugins200JSONResponse{}
	for _, p := range h.o.Plugins().List() {
		row := api.BuiltPlugin{Active: p.Active, Description: p.Description, Name: "emqx_" + p.Name}
		if p.Inherited {
			row.Inherited = new(true)
		}
		if p.AuthOrder > 0 {
			row.AuthOrder = &p.AuthOrder
		}
		if len(p.Outages) > 0 {
			var away []api.PluginNeed
			for _, a := range p.Outages {
				away = append(away, api.PluginNeed{What: a.What, Title: new(a.Title()), Since: a.Since.UTC(), Why: audit.RemoteError(ctx, a.Why.Error())})
			}
			row.Away = &away
		}
		out = append(out, row)
	}
	return out, nil
}

// ReloadPlugin implements reload_plugin.
func (h *handlers) ReloadPlugin(ctx context.Context, request api.ReloadPluginRequestObject) (api.ReloadPluginResponseObject, error) {
	if err := h.o.Plugins().Reload(ctx, request.Name); err != nil {
		return api.ReloadPlugin409JSONResponse{RefusedJSONResponse: refused(err)}, nil
	}
	return api.ReloadPlugin204Response{}, nil
}

// listenerFailure maps an error from a listener operation to a 404 or 409 response.
func listenerFailure(name string, err error) (missing *api.NotFoundJSONResponse, refusal *api.RefusedJSONResponse) {
	if errors.Is(err, ErrNoListener) {
		return &api.NotFoundJSONResponse{Message: err.Error()}, nil
	}
	if !strings.HasPrefix(err.Error(), "listener ") { // an error of the socket names its listener
		err = fmt.Errorf("listener %s: %w", name, err)
	}
	r := refused(err)
	return nil, &r
}

// StopListener implements stop_listener.
func (h *handlers) StopListener(_ context.Context, request api.StopListenerRequestObject) (api.StopListenerResponseObject, error) {
	if err := h.o.Node.StopListener(request.Name); err != nil {
		missing, refusal := listenerFailure(request.Name, err)
		if missing != nil {
			return api.StopListener404JSONResponse{NotFoundJSONResponse: *missing}, nil
		}
		return api.StopListener409JSONResponse{RefusedJSONResponse: *refusal}, nil
	}
	return api.StopListener204Response{}, nil
}

// RestartListener implements restart_listener.
func (h *handlers) RestartListener(_ context.Context, request api.RestartListenerRequestObject) (api.RestartListenerResponseObject, error) {
	if err := h.o.Node.RestartListener(request.Name); err != nil {
		missing, refusal := listenerFailure(request.Name, err)
		if missing != nil {
			return api.RestartListener404JSONResponse{NotFoundJSONResponse: *missing}, nil
		}
		return api.RestartListener409JSONResponse{RefusedJSONResponse: *refusal}, nil
	}
	return api.RestartListener204Response{}, nil
}

// ReplaceCertificates implements replace_certificates.
func (h *handlers) ReplaceCertificates(ctx context.Context, request api.ReplaceCertificatesRequestObject) (api.ReplaceCertificatesResponseObject, error) {
	if err := h.o.Node.ReplaceCertificates(ctx, request.Params.Revoke != nil && *request.Params.Revoke); err != nil {
		return api.ReplaceCertificates409JSONResponse{RefusedJSONResponse: refused(err)}, nil
	}
	return api.ReplaceCertificates204Response{}, nil
}
