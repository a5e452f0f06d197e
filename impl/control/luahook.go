package control

import (
	"context"
	"errors"

	api "github.com/lacewing-mqtt/lacewing/gen/node"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/plugins/luahook"
)

var errNoLua = errors.New("the plugin lua_hook is not active; load it with: lacewing ctl plugins load lua_hook")

// scriptActions has an entry for every action that request validation accepts.
var scriptActions = map[api.ScriptAction]func(*luahook.Scripts, string) error{
	api.LoadScript:    (*luahook.Scripts).Load,
	api.ReloadScript:  (*luahook.Scripts).Load,
	api.UnloadScript:  (*luahook.Scripts).Unload,
	api.EnableScript:  (*luahook.Scripts).Enable,
	api.DisableScript: (*luahook.Scripts).Disable,
}

func (h *handlers) scripts() (*luahook.Scripts, error) {
	p, _ := h.o.Plugins().Running(luahook.Name)
	if scripts, ok := p.(*luahook.Scripts); ok {
		return scripts, nil
	}
	return nil, errNoLua
}

// ListScripts implements list_scripts.
func (h *handlers) ListScripts(ctx context.Context, _ api.ListScriptsRequestObject) (api.ListScriptsResponseObject, error) {
	var list []luahook.Status
	scripts, err := h.scripts()
	if err == nil {
		list, err = scripts.List()
	}
	if err != nil {
		return api.ListScripts409JSONResponse{RefusedJSONResponse: refused(err)}, nil
	}
	out := make(api.ListScripts200JSONResponse, len(list))
	for i, s := range list {
		out[i] = api.Script{
			Name: s.Name, File: s.Path, State: api.ScriptState(s.State), Hooks: append([]string{}, s.Hooks...),
			Calls: s.Calls, Failures: s.Failures,
		}
		for _, f := range s.Latest {
			out[i].LatestFailures = append(out[i].LatestFailures, api.ScriptFailure{
				At: f.At.UTC(), Hook: f.Hook, ClientId: f.ClientID, Topic: f.Topic, Reason: audit.RemoteError(ctx, f.Reason),
			})
		}
		if s.Error != "" {
			out[i].Error = new(audit.RemoteError(ctx, s.Error))
		}
	}
	return out, nil
}

// SwitchScript implements switch_script.
func (h *handlers) SwitchScript(
	_ context.Context, request api.SwitchScriptRequestObject,
) (api.SwitchScriptResponseObject, error) {
	scripts, err := h.scripts()
	if err == nil {
		err = scriptActions[request.Action](scripts, request.Params.Script)
	}
	switch {
	case errors.Is(err, luahook.ErrNoFile):
		return api.SwitchScript404JSONResponse{NotFoundJSONResponse: api.NotFoundJSONResponse(refused(err))}, nil
	case err != nil:
		return api.SwitchScript409JSONResponse{RefusedJSONResponse: refused(err)}, nil
	}
	return api.SwitchScript204Response{}, nil
}
