"""Sphinx settings for the site that `./run docs` builds. build.py prepares the source directory."""

project = "Standfast"
extensions = ["myst_parser", "sphinx_copybutton"]
root_doc = "README"
html_theme = "furo"
html_title = "Standfast"
html_show_sphinx = False
html_copy_source = False
myst_heading_anchors = 4
copybutton_prompt_text = r"test-node-\d# |\$ "
copybutton_prompt_is_regexp = True
highlight_language = "none"
suppress_warnings = ["misc.highlighting_failure"]
