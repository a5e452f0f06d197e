package v3

import (
	"context"
	"errors"
	"net/http"
	"slices"

	gen "github.com/lacewing-mqtt/lacewing/gen/v3"
	"github.com/lacewing-mqtt/lacewing/impl/admin"
	"github.com/lacewing-mqtt/lacewing/impl/internal/conv"
	"github.com/lacewing-mqtt/lacewing/internal/audit"
	"github.com/lacewing-mqtt/lacewing/internal/rulesql"
)

// The operations of the rule engine have the response format of EMQ X 3.2 in both dialects. Its codes are HTTP statuses
// inside a response with status 200.

func ruleRefusal(ctx context.Context, code int, message string) gen.RuleEngineAnswer {
	audit.Fail(ctx, errors.New(message))
	return gen.RuleEngineAnswer{Code: code, Message: &message}
}

// ruleAnswer wraps the result of a call. Errors that are not the caller's fault are left to the server.
func ruleAnswer(ctx context.Context, data any, err error) (gen.RuleEngineAnswer, error) {
	_, syntax := errors.AsType[*rulesql.SyntaxError](err)
	switch kind := admin.KindOf(err); {
	case err == nil:
		return gen.RuleEngineAnswer{Data: data}, nil
	case kind == admin.ObjectNotFound:
		return ruleRefusal(ctx, http.StatusNotFound, "Not Found"), nil
	case syntax, kind == admin.BadParam, kind == admin.Conflict:
		return ruleRefusal(ctx, http.StatusBadRequest, err.Error()), nil
	}
	return gen.RuleEngineAnswer{}, err
}

// resourceAnswer is ruleAnswer for the operations that report an unknown resource with code 400.
func resourceAnswer(ctx context.Context, id string, data any, err error) (gen.RuleEngineAnswer, error) {
	if admin.KindOf(err) == admin.ObjectNotFound {
		return ruleRefusal(ctx, http.StatusBadRequest, "Resource "+id+" Not Found"), nil
	}
	return ruleAnswer(ctx, data, err)
}

// findAnswer returns the first item that matches.
func findAnswer[T any](ctx context.Context, list []T, match func(T) bool) gen.RuleEngineAnswer {
	if i := slices.IndexFunc(list, match); i >= 0 {
		return gen.RuleEngineAnswer{Data: list[i]}
	}
	return ruleRefusal(ctx, http.StatusNotFound, "Not Found")
}

func isTest(flag any) bool { return flag == true || flag == "true" }

// ListRules handles GET /rules.
func (h *Handlers) ListRules(ctx context.Context, _ gen.ListRulesRequestObject) (gen.ListRulesResponseObject, error) {
	all, err := h.admin.Rules.EMQRules(ctx)
	a, err := ruleAnswer(ctx, all, err)
	return gen.ListRules200JSONResponse(a), err
}

// CreateRule handles POST /rules.
func (h *Handlers) CreateRule(ctx context.Context, r gen.CreateRuleRequestObject) (gen.CreateRuleResponseObject, error) {
	var data any
	var err error
	if !isTest(r.Body.Test) {
		data, err = h.admin.Rules.CreateEMQRule(ctx, *r.Body)
	} else if data, err = h.admin.Rules.TestEMQRule(*r.Body); data == nil && err == nil {
		return gen.CreateRule200JSONResponse(ruleRefusal(ctx, http.StatusNotFound, "SQL Not Match")), nil
	}
	a, err := ruleAnswer(ctx, data, err)
	return gen.CreateRule200JSONResponse(a), err
}

// ShowRule handles GET /rules/{id}.
func (h *Handlers) ShowRule(ctx context.Context, r gen.ShowRuleRequestObject) (gen.ShowRuleResponseObject, error) {
	rule, err := h.admin.Rules.EMQRule(ctx, r.Id)
	a, err := ruleAnswer(ctx, rule, err)
	return gen.ShowRule200JSONResponse(a), err
}

// DeleteRule handles DELETE /rules/{id}.
func (h *Handlers) DeleteRule(ctx context.Context, r gen.DeleteRuleRequestObject) (gen.DeleteRuleResponseObject, error) {
	a, err := ruleAnswer(ctx, nil, h.admin.Rules.DeleteRule(ctx, r.Id))
	return gen.DeleteRule200JSONResponse(a), err
}

// ListActions handles GET /actions. Every action can be used with every event.
func (h *Handlers) ListActions(ctx context.Context, r gen.ListActionsRequestObject) (gen.ListActionsResponseObject, error) {
	if event := conv.Or(r.Params.For, "$any"); !isEventName(event) {
		return gen.ListActions200JSONResponse(ruleRefusal(ctx, http.StatusBadRequest, "Event "+event+" Not Found")), nil
	}
	return gen.ListActions200JSONResponse{Data: actionTypes}, nil
}

// ShowAction handles GET /actions/{name}.
func (h *Handlers) ShowAction(ctx context.Context, r gen.ShowActionRequestObject) (gen.ShowActionResponseObject, error) {
	return gen.ShowAction200JSONResponse(findAnswer(ctx, actionTypes, func(a gen.RuleActionType) bool { return a.Name == r.Name })), nil
}

// ListResources handles GET /resources.
func (h *Handlers) ListResources(ctx context.Context, _ gen.ListResourcesRequestObject) (gen.ListResourcesResponseObject, error) {
	all, err := h.admin.Rules.Resources(ctx)
	a, err := ruleAnswer(ctx, all, err)
	return gen.ListResources200JSONResponse(a), err
}

// CreateResource handles POST /resources.
func (h *Handlers) CreateResource(ctx context.Context, r gen.CreateResourceRequestObject) (gen.CreateResourceResponseObject, error) {
	if !isTest(r.Body.Test) {
		row, err := h.admin.Rules.CreateResource(ctx, *r.Body)
		a, err := ruleAnswer(ctx, row, err)
		return gen.CreateResource200JSONResponse(a), err
	}
	result, err := h.admin.Rules.TestResource(ctx, *r.Body)
	if result.Error != nil {
		return gen.CreateResource200JSONResponse(ruleRefusal(ctx, http.StatusInternalServerError, "Test Creating Resource Failed: "+*result.Error)), nil
	}
	a, err := ruleAnswer(ctx, nil, err)
	return gen.CreateResource200JSONResponse(a), err
}

// ShowResource handles GET /resources/{id}.
func (h *Handlers) ShowResource(ctx context.Context, r gen.ShowResourceRequestObject) (gen.ShowResourceResponseObject, error) {
	row, err := h.admin.Rules.Resource(ctx, r.Id)
	a, err := ruleAnswer(ctx, row, err)
	return gen.ShowResource200JSONResponse(a), err
}

// StartResource handles POST /resources/{id}.
func (h *Handlers) StartResource(ctx context.Context, r gen.StartResourceRequestObject) (gen.StartResourceResponseObject, error) {
	a, err := resourceAnswer(ctx, r.Id, nil, h.admin.Rules.StartResource(ctx, r.Id))
	return gen.StartResource200JSONResponse(a), err
}

// DeleteResource handles DELETE /resources/{id}.
func (h *Handlers) DeleteResource(ctx context.Context, r gen.DeleteResourceRequestObject) (gen.DeleteResourceResponseObject, error) {
	a, err := ruleAnswer(ctx, nil, h.admin.Rules.DeleteSink(ctx, r.Id))
	return gen.DeleteResource200JSONResponse(a), err
}

// GetResourceStatus handles GET /resource_status/{id}.
func (h *Handlers) GetResourceStatus(ctx context.Context, r gen.GetResourceStatusRequestObject) (gen.GetResourceStatusResponseObject, error) {
	status, err := h.admin.Rules.ResourceStatus(ctx, r.Id)
	a, err := resourceAnswer(ctx, r.Id, status, err)
	return gen.GetResourceStatus200JSONResponse(a), err
}

// ListResourceTypes handles GET /resource_types.
func (h *Handlers) ListResourceTypes(context.Context, gen.ListResourceTypesRequestObject) (gen.ListResourceTypesResponseObject, error) {
	return gen.ListResourceTypes200JSONResponse{Data: resourceTypes}, nil
}

// ShowResourceType handles GET /resource_types/{name}.
func (h *Handlers) ShowResourceType(ctx context.Context, r gen.ShowResourceTypeRequestObject) (gen.ShowResourceTypeResponseObject, error) {
	return gen.ShowResourceType200JSONResponse(findAnswer(ctx, resourceTypes, func(t gen.ResourceType) bool { return t.Name == r.Name })), nil
}

// ListResourcesByType handles GET /resource_types/{name}/resources.
func (h *Handlers) ListResourcesByType(ctx context.Context, r gen.ListResourcesByTypeRequestObject) (gen.ListResourcesByTypeResponseObject, error) {
	all, err := h.admin.Rules.Resources(ctx)
	a, err := ruleAnswer(ctx, slices.DeleteFunc(all, func(row gen.ResourceRow) bool { return row.Type != r.Name }), err)
	return gen.ListResourcesByType200JSONResponse(a), err
}

// ListEvents handles GET /rule_events.
func (h *Handlers) ListEvents(context.Context, gen.ListEventsRequestObject) (gen.ListEventsResponseObject, error) {
	return gen.ListEvents200JSONResponse{Data: ruleEvents()}, nil
}
