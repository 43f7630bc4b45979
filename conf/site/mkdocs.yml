# make site. The front page comes from README.md, and the navigation from docs/README.md.
# Use only what mkdocs-material 8.2 of Debian 12 understands.
site_name: pgregent
site_description: High availability for PostgreSQL
docs_dir: ../../docs
site_dir: ../../build/site
use_directory_urls: false
hooks: [hooks.py]
theme:
  name: material
  custom_dir: theme
  font: false  # The theme would load its fonts from another host.
  icon: {logo: material/database}
  palette: {primary: indigo, accent: indigo}
extra:
  generator: false
extra_css: [manual.css]
markdown_extensions:
  - attr_list
  - sane_lists
  - toc: {permalink: true, toc_depth: 3}
