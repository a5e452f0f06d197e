package lacewing

import (
	"context"

	api "github.com/lacewing-mqtt/lacewing/gen/lacewing"
	"github.com/lacewing-mqtt/lacewing/impl/admin/connectors"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
)

// GetSetup implements get_setup.
func (h *handlers) GetSetup(ctx context.Context, _ api.GetSetupRequestObject) (api.GetSetupResponseObject, error) {
	setup, err := h.admin.Monitor.Setup(ctx)
	return api.GetSetup200JSONResponse(setup), err
}

// GetChecklist implements get_checklist.
func (h *handlers) GetChecklist(ctx context.Context, r api.GetChecklistRequestObject) (api.GetChecklistResponseObject, error) {
	out, err := h.admin.Checklist.Check(ctx, conv.Deref(r.Params.Skip))
	return api.GetChecklist200JSONResponse(out), err
}

// ListCertificates implements list_certificates.
func (h *handlers) ListCertificates(ctx context.Context, _ api.ListCertificatesRequestObject) (api.ListCertificatesResponseObject, error) {
	all, err := h.admin.Nodes.Certificates(ctx)
	return api.ListCertificates200JSONResponse(all), err
}

// ReloadCertificates implements reload_certificates.
func (h *handlers) ReloadCertificates(ctx context.Context, _ api.ReloadCertificatesRequestObject) (api.ReloadCertificatesResponseObject, error) {
	return api.ReloadCertificates204Response{}, h.admin.Nodes.ReloadCertificates(ctx)
}

// DescribeSettings implements describe_settings.
func (h *handlers) DescribeSettings(ctx context.Context, r api.DescribeSettingsRequestObject) (api.DescribeSettingsResponseObject, error) {
	all, err := h.admin.Settings.Describe(ctx, r.Node)
	return api.DescribeSettings200JSONResponse(all), err
}

// ListPluginStates implements list_plugin_states.
func (h *handlers) ListPluginStates(ctx context.Context, _ api.ListPluginStatesRequestObject) (api.ListPluginStatesResponseObject, error) {
	all, err := h.admin.Settings.PluginStates(ctx)
	return api.ListPluginStates200JSONResponse(all), err
}

// ChangePluginSettings implements change_plugin_settings.
func (h *handlers) ChangePluginSettings(ctx context.Context, r api.ChangePluginSettingsRequestObject) (api.ChangePluginSettingsResponseObject, error) {
	return api.ChangePluginSettings204Response{}, h.admin.Settings.ChangePluginSettings(ctx, r.Name, *r.Body)
}

// TestPlugin implements test_plugin.
func (h *handlers) TestPlugin(ctx context.Context, r api.TestPluginRequestObject) (api.TestPluginResponseObject, error) {
	result, err := h.admin.Settings.TestPlugin(ctx, r.Name, *r.Body)
	return api.TestPlugin200JSONResponse(result), err
}

// TestReachability implements test_reachability.
func (h *handlers) TestReachability(ctx context.Context, r api.TestReachabilityRequestObject) (api.TestReachabilityResponseObject, error) {
	all, err := h.admin.Monitor.Reach(ctx, r.Body.Address)
	return api.TestReachability200JSONResponse(all), err
}

// WatchMessages implements watch_messages.
func (h *handlers) WatchMessages(ctx context.Context, r api.WatchMessagesRequestObject) (api.WatchMessagesResponseObject, error) {
	audit.Target(ctx, r.Params.Filter) // without the cursor, so that the polls of one watch share an entry
	messages, err := h.admin.Monitor.Messages(ctx, r.Params.Filter, conv.Deref(r.Params.Cursor))
	decoder := h.admin.Rules.PayloadDecoder(conv.Deref(r.Params.Decode))
	for i, m := range messages.Items {
		messages.Items[i].Decoded = decoder.Decode(m.Topic, m.Payload, m.Size, m.At, connectors.Place{})
	}
	return api.WatchMessages200JSONResponse(messages), err
}
