#!/usr/bin/env escript
%% Writes the tables of EMQX 5.8, both as a data directory and as the backup files of an export. The password or secret
%% of NAME is hush-NAME.
-define(SALT, <<"0123456789abcdef0123456789abcdef">>).

main(_) ->
    logger:set_primary_config(level, error),
    application:set_env(mnesia, dir, "emqx5/data/mnesia/emqx"),
    ok = filelib:ensure_dir("emqx5/data/mnesia/"),
    ok = mnesia:create_schema([node()]),
    ok = mnesia:start(),
    table(emqx_authn_mnesia, [user('mqtt:global', <<"pump">>, false), user('mqtt:global', <<"root">>, true)]),
    table(emqx_acl, [
        {emqx_acl, 0, [{deny, all, <<"private/#">>}]},
        {emqx_acl, {1, <<"pump">>}, [{allow, {publish, [{qos, [0, 1, 2]}, {retain, all}]}, <<"private/${username}-out">>}]},
        {emqx_acl, {2, <<"valve">>}, [{deny, subscribe, {eq, <<"public/#">>}}]}]),
    table(emqx_banned, [ban({clientid, <<"stolen">>}), ban({peerhost, {192, 0, 2, 7}})]),
    table(emqx_banned_rules, [ban({peerhost_net, {{198, 51, 100, 0}, {198, 51, 100, 255}, 24}}), ban({username_re, {compiled, <<"^eve$">>}})]),
    table(emqx_admin, [admin(<<"chief">>, <<"administrator">>), admin(<<"guest">>, <<"viewer">>), {emqx_admin, {ldap, <<"sso">>}, <<>>, <<>>, <<"viewer">>, #{}}]),
    table(emqx_app, [key(<<"full">>, <<"an old record">>), key(<<"reader">>, #{desc => <<>>, role => <<"viewer">>}),
                     key(<<"sender">>, #{desc => <<>>, role => <<"publisher">>})]),
    Headers = #{properties => #{'Content-Type' => <<"text">>}},
    table(emqx_retainer_message, [{retained_message, [T], {message, T, 1, <<"c">>, #{retain => true}, Headers, T, <<"stored">>, 1700000000000, #{}}, 0}
                                  || T <- [<<"same">>, <<"changed">>, <<"cleared">>]]),
    stopped = mnesia:stop().

table(Name, [First | _] = Records) ->
    Fields = lists:sublist([a, b, c, d, e, f, g], size(First) - 1),
    {atomic, ok} = mnesia:create_table(Name, [{disc_copies, [node()]}, {record_name, element(1, First)}, {attributes, Fields}]),
    [ok = mnesia:dirty_write(Name, R) || R <- Records],
    {ok, Checkpoint, _} = mnesia:activate_checkpoint([{min, [Name]}]),
    ok = mnesia:backup_checkpoint(Checkpoint, "emqx5/export/mnesia/" ++ atom_to_list(Name)),
    ok = mnesia:deactivate_checkpoint(Checkpoint).

user(Group, Name, Super) -> {user_info, {Group, Name}, binary:encode_hex(crypto:hash(sha256, ["hush-", Name, ?SALT])), ?SALT, Super}.
secret(Name) -> <<"salt", (crypto:hash(sha256, ["salthush-", Name]))/binary>>.
admin(Name, Role) -> {emqx_admin, Name, secret(Name), <<>>, Role, #{}}.
key(Key, Extra) -> {emqx_app, <<"name of ", Key/binary>>, Key, secret(Key), true, Extra, infinity, 1700000000}.
ban(Who) -> {banned, Who, <<"chief">>, <<"lost">>, 1700000000, infinity}.
