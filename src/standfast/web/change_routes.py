"""The routes that change the cluster. Each leads to a preview, and `handle_answer` is the only one that commits."""

from __future__ import annotations

import asyncio

from standfast.base.report import Refused, error
from standfast.shell.editing.change_preview import PlanChanged, Preview, commit_change, preview_change
from standfast.web import change_html, changes, crm_commands, detail_html, resource_form, script_forms
from standfast.web.http_server import PageRequest, Response
from standfast.web.page_frame import Html, PageVisitor, action_from_form, join_html, page
from standfast.web.proposals import Proposal, ShownPlan, UndoableCommit
from standfast.web.user_access import LoggedInUser


async def preview_action(request: PageRequest, access: LoggedInUser, visitor: PageVisitor) -> Response:
    action = action_from_form(request.query)
    if action.name == "remove" and action.resource not in dict(await access.command(crm_commands.constraints)):
        raise Refused(error("web.constraint", f"there is no constraint {action.resource}"))
    return await _preview(access, visitor, Proposal(action.label, changes.command_change(action), action))


async def preview_undo(access: LoggedInUser, visitor: PageVisitor, number: str) -> Response:
    commit = access.proposals.undoable.by_number.get(number)
    if commit is None:
        raise Refused(error("web.undone", "the page no longer knows this change", "", "crm history shows it"))
    change = changes.undo_change(commit.before, commit.after)
    return await _preview(access, visitor, Proposal(f"Undo: {commit.title}", change, is_undo=True))


async def handle_definitions_form(request: PageRequest, access: LoggedInUser, visitor: PageVisitor) -> Response:
    """Serve the form for definitions in crm syntax, or the preview for a submitted one."""
    text = request.form.get("text", "").replace("\r\n", "\n")

    async def form(refused: Refused | None) -> Html:
        return change_html.definitions_form(visitor, text, refused)

    if request.method == "POST":
        return await _preview(access, visitor, Proposal("Add definitions", changes.definitions_change(text), form=form))
    scripts = script_forms.script_list(list((await asyncio.to_thread(crm_commands.built_in_scripts)).values()))
    titles = {number: each.title for number, each in access.proposals.undoable.by_number.items()}
    return Response(200, page("Add", visitor, join_html([scripts, await form(None), change_html.undo_list(titles)])))


async def handle_script_form(request: PageRequest, access: LoggedInUser, visitor: PageVisitor, name: str) -> Response:
    """Serve the form of a ready-made script, or the preview for a submitted one."""
    script = (await asyncio.to_thread(crm_commands.built_in_scripts)).get(name)
    if script is None:
        raise Refused(error("web.script", "there is no such script"))
    addresses = await access.command(crm_commands.configured_addresses)
    values = {name: value.strip() for name, value in request.form.items() if name != "token" and value.strip()}

    async def form(refused: Refused | None) -> Html:
        return script_forms.script_form_page(visitor, script, addresses, values, refused)

    if request.method == "GET":
        return Response(200, page("Add", visitor, await form(None)))
    try:
        text, remarks = await access.command(crm_commands.script_definitions, script, values)
    except Refused as refused:
        return Response(409, page("Add", visitor, await form(refused)))
    return await _preview(access, visitor, Proposal(f"Add {name}", changes.script_change(name, text, remarks), form=form))


async def handle_resource_form(request: PageRequest, access: LoggedInUser, visitor: PageVisitor, name: str) -> Response:
    """Serve the form that changes a resource, or the preview for a submitted one."""
    title = f"Change {name}"

    async def form(refused: Refused | None) -> Html:
        settings = await access.command(crm_commands.resource_settings, name)
        return resource_form.resource_form_page(visitor, settings, request.form, refused)

    if request.method == "GET":
        return Response(200, page(title, visitor, await form(None)))
    return await _preview(access, visitor, Proposal(title, changes.form_change(name, request.form), form=form))


async def handle_answer(request: PageRequest, access: LoggedInUser, visitor: PageVisitor) -> Response:
    """Commit a plan that the user has seen, or go back to its form. A double click or a reload gets the first click's result."""
    shown = access.proposals.shown.by_number.get(request.form.get("plan", ""))
    if shown is None:
        raise Refused(error("web.forgotten", "nothing was changed", "this preview is too old", "preview the change again"))
    proposal = shown.proposal
    if request.form.get("step") == "edit" and proposal.form is not None:
        return Response(200, page(proposal.title, visitor, await proposal.form(None)))
    if shown.result is None:
        shown.result = asyncio.create_task(_commit(access, visitor, shown))
    return await shown.result


async def _preview(access: LoggedInUser, visitor: PageVisitor, proposal: Proposal) -> Response:
    try:
        preview = await access.command(preview_change, proposal.change)
    except Refused as refused:
        return await _refusal(visitor, proposal, refused)
    return Response(200, _preview_page(access, visitor, proposal, preview, is_second=False))


def _preview_page(access: LoggedInUser, visitor: PageVisitor, proposal: Proposal, preview: Preview, *, is_second: bool) -> Html:
    number = access.proposals.shown.add(ShownPlan(proposal, preview.plan))
    return page(proposal.title, visitor, change_html.preview_page(visitor, proposal, preview, number, is_second=is_second))


async def _commit(access: LoggedInUser, visitor: PageVisitor, shown: ShownPlan) -> Response:
    proposal = shown.proposal
    try:
        done = await access.command(commit_change, proposal.change, shown.plan)
    except PlanChanged as changed:
        return Response(409, _preview_page(access, visitor, proposal, changed.preview, is_second=True))
    except Refused as refused:
        return await _refusal(visitor, proposal, refused)
    is_undoable = done.objects and not proposal.is_undo
    number = access.proposals.undoable.add(UndoableCommit(proposal.title, done.before, done.after)) if is_undoable else ""
    return Response(200, page(proposal.title, visitor, change_html.done_page(proposal, done, number)))


async def _refusal(visitor: PageVisitor, proposal: Proposal, refused: Refused) -> Response:
    """Show why a change is refused, in its form if it has one, so that nothing typed is lost."""
    refused = Refused(*map(changes.in_terms_of_the_page, refused.reports))
    content = detail_html.error_page(refused) if proposal.form is None else await proposal.form(refused)
    return Response(409, page(proposal.title, visitor, content))
