# make site. The navigation comes from docs/README.md.
site_name: pgregent
docs_dir: ../../docs
site_dir: ../../build/site
use_directory_urls: false
hooks: [hooks.py]
theme: {name: readthedocs, highlightjs: false, navigation_depth: 2}
markdown_extensions: [sane_lists]
