#!/usr/bin/env escript
%% Writes the databases 2, 3 and 4, with the tables of these releases. The password of NAME is hush-NAME.
-define(SALT, <<159, 0, 254, 17>>).
-define(NOW, {1700, 0, 0}).

main(_) ->
    logger:set_primary_config(level, error),
    database("2", fun() -> emq2() end),
    database("3", fun() -> emq3() end),
    database("4", fun() -> emq4() end).

database(Dir, Fill) ->
    application:set_env(mnesia, dir, Dir),
    ok = mnesia:create_schema([node()]),
    ok = mnesia:start(),
    Fill(),
    stopped = mnesia:stop().

table(Name, Records) -> table(Name, disc_copies, set, Records).
table(Name, Storage, Type, [First | _] = Records) ->
    Fields = lists:sublist([a, b, c, d, e, f], size(First) - 1),
    {atomic, ok} = mnesia:create_table(Name, [{Storage, [node()]}, {type, Type}, {record_name, element(1, First)}, {attributes, Fields}]),
    [ok = mnesia:dirty_write(Name, R) || R <- Records].

md5(Name) -> <<?SALT/binary, (erlang:md5([?SALT, "hush-", Name]))/binary>>.
sha(Name) -> <<?SALT/binary, (string:lowercase(binary:encode_hex(crypto:hash(sha256, [?SALT, "hush-", Name]))))/binary>>.
message(Topic, Headers, Payload, At) -> {message, <<1>>, 1, <<"c">>, #{retain => true}, Headers, Topic, Payload, At}.

emq2() ->
    table(mqtt_auth_username, [{mqtt_auth_username, <<"pump">>, md5("pump")}]),
    table(mqtt_auth_clientid, [{mqtt_auth_clientid, <<"valve">>, <<"hush-valve">>}]),
    M = {mqtt_message, <<1>>, 7, {<<"c">>, undefined}, <<"a">>, 1, [], true, false, false, [], <<"on">>, ?NOW},
    table(mqtt_retained, [{mqtt_retained, <<"a">>, M, 1700000000000}]).

emq3() ->
    table(emqx_auth_username, [{emqx_auth_username, N, sha("old")} || N <- [<<"pump">>, <<"gone">>]]),
    table(emqx_auth_clientid, [{emqx_auth_clientid, <<"valve">>, <<?SALT/binary, ?SALT/binary, "hush-valve">>}]),
    table(mqtt_admin, [{mqtt_admin, <<"op">>, md5("op"), <<"viewer">>}]),
    table(mqtt_app, [{mqtt_app, <<"fleet">>, <<"hush-fleet">>, <<"Fleet">>, undefined, true, 4102444800}]),
    table(emqx_banned, [{banned, {ip_address, {8193, 3512, 0, 0, 0, 0, 0, 1}}, <<"lost">>, <<"op">>, undefined, undefined}]),
    table(emqx_retainer, disc_only_copies, set,
          [{retained, T, message(T, #{'Content-Type' => <<"text">>}, <<"on">>, ?NOW), End}
           || {T, End} <- [{<<"a">>, 0}, {<<"$SYS/a">>, 0}, {<<"ended">>, 1700000001000}, {<<"#">>, 0}]]),
    table(emqx_delayed_publish, [{delayed_message, {4102444800, <<1>>}, message(<<"later">>, #{}, <<0:800000>>, ?NOW)}]),
    table(strange, [{strange, make_ref(), {self(), hd(erlang:ports()), 1.5, 1 bsl 4000, <<1:3>>, fun lists:sum/1, fun() -> ok end, [a | b]}}]),
    {atomic, ok} = mnesia:transaction(fun() ->
        mnesia:write({emqx_auth_username, <<"pump">>, sha("pump")}),
        mnesia:delete({emqx_auth_username, <<"gone">>})
    end).

emq4() ->
    table(emqx_user, [{emqx_user, {As, N}, sha(N), 1} || {As, N} <- [{username, <<"pump">>}, {clientid, <<"valve">>}]]),
    table(emqx_banned, [{banned, {peerhost, {192, 0, 2, 7}}, <<"op">>, <<"lost">>, 1700000000, 4102444800}]),
    M = message(<<"a">>, #{properties => #{'Content-Type' => <<"text">>}}, [$o, <<"n">>], 1700000000000),
    table(emqx_retainer, [{retained, [<<"a">>], M, 0}]),
    table(emqx_mod_delayed, ram_copies, set, [{delayed_message, {1, <<1>>}, M}]),
    table(emqx_acl2, [{emqx_acl2, {username, <<"pump">>}, [{allow, pub, <<"a">>, 1}]}]),
    table(emqx_acl, disc_copies, bag, [{emqx_acl, {all, T}, Do, deny, 2} || T <- [<<"a">>, <<"b">>], Do <- [pub, sub, pubsub]]),
    mnesia:dirty_delete_object({emqx_acl, {all, <<"a">>}, pubsub, deny, 2}),
    mnesia:dirty_delete({emqx_acl, {all, <<"b">>}}).
