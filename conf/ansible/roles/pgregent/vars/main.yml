pgregent_unit: "{{ 'pgregent-witness' if pgregent_witness | bool else 'pgregent' }}.service"
pgregent_keyring: /etc/apt/keyrings/pgregent{{ pgregent_repository_key | splitext | last }}
pgregent_poll_s: 3
pgregent_polls: "{{ pgregent_timeout | int // pgregent_poll_s + 1 }}"
pgregent_boot_time_command: env TZ=UTC systemctl show --value --property=UserspaceTimestamp

# The hosts of this run, by what tasks/inspect.yml has found.
pgregent_found: "{{ ansible_play_batch | map('extract', hostvars, 'pgregent_host') | list }}"
pgregent_members: "{{ pgregent_found | selectattr('member') | map(attribute='host') | list }}"
pgregent_data_hosts: "{{ pgregent_found | rejectattr('witness') | map(attribute='host') | list }}"

# The line Reboot of the status that tasks/may_reboot.yml has read.
pgregent_reboot: >-
  {{ (pgregent_status.stdout | default('{}', true) | from_json).health.reboot
     | default({'ok': false, 'text': 'unknown: ' ~ pgregent_status.stderr | default('')}) }}
